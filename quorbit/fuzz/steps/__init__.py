"""A fuzzer that chooses every message delivery, timer expiry and restart itself, one step at a time.

After such a step schedule, the network delivers all messages on time, and the replicas must commit again.
"""
