"""What a node and its machine say about themselves: `dsdb report` and `dsdb doctor`, part of the daemon's program.

``machine_config`` finds the configuration that the node on this machine has or will have. Nothing here changes or ends
anything.
"""
