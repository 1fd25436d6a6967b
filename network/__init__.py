"""The network layer: decides whether and when a message arrives, and keeps time.

This package knows endpoints, positions, links, sizes and bytes. It must not know what the bytes mean, nor views, blocks
or votes. The geometry code computes with kilometres and degrees as floats. The delays that it hands to other code are
integer nanoseconds.
"""

if __name__ == "network":
    raise ImportError("this folder is the package quorbit.network: import it by that name")
