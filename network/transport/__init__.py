"""TCP and QUIC for whole messages: what connections add to the delay of a route.

`connection`, `congestion` and `rules` model one connection and need no scenario. The other modules keep the connections
of a whole run.
"""
