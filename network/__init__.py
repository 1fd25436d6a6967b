"""The network layer: decides whether and when a message arrives, and keeps time.

This package knows endpoints, positions, links, sizes and bytes. It must not know what the bytes mean, nor views, blocks
or votes. Kilometres and degrees are floats inside the geometry; they become integer nanoseconds when they leave it
and are never floats again.
"""

if __name__ == "network":
    raise ImportError("this folder is the package quorbit.network: import it by that name")
