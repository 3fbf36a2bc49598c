"""Leader jobs that place replicas, choose Raft voters and remove drained nodes from the cluster."""
