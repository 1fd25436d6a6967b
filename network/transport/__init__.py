"""A model of TCP and QUIC: the delay that handshakes, congestion control and retransmissions add to a message.

`connection`, `congestion` and `rules` model one connection and need no scenario. The other modules manage all the
connections of a run.
"""
