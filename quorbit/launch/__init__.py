"""Runs scenarios on real processes: starts an MQTT broker and the nodes, supervises them, and cleans up afterwards.

This package deals with brokers, processes and folders. It must not depend on consensus protocols or on what their
messages mean.
"""


class LaunchError(Exception):
    """A run on real node processes has failed. The message gives the reason for the user."""
