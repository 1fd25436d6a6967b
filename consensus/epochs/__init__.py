"""Epochs and followers: one chain from a sequence of unmodified protocol instances, and hosts that do not vote.

`participant` has the state machine, and the argument for its safety and liveness.
"""
