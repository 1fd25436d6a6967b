"""Runs over real processes: start a broker and the nodes, supervise them, and leave nothing behind.

This package knows brokers, processes and folders. It must not know protocols, views or what a message means.
"""


class LaunchError(Exception):
    """A run on real node processes has failed. The message gives the reason for the user."""
