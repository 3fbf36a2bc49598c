"""The metadata state machine, which applies the commands in the Raft log in order.

``command.apply`` decodes an entry, calls the command's handler and encodes the result. There is one handler module per
kind of object. All handlers are pure: the proposer puts the time, random choices and the list of down nodes into the
command, so that every node computes the same state.

A handler that behaves differently from an earlier release must check ``MetaState.feature_level``, because both releases
apply the same entry during an upgrade. This includes error messages, because results are part of the state.
"""
