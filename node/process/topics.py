"""The names of the MQTT topics of a run.

A node publishes only on topics that contain its own replica number as the sender. A broker started by Quorbit enforces
this.
"""

from __future__ import annotations

from quorbit.node.process.frame_types import ALL, LAUNCHER


def root(run: str) -> str:
    """Return the prefix of all topics of `run`."""
    return f"quorbit/{run}"


def node_config(run: str, replica: int) -> str:
    """Return the MQTT topic on which the launcher publishes the configuration for `replica`, as a retained message."""
    return f"{root(run)}/config/{replica}"


def run_status(run: str) -> str:
    """Return the MQTT topic on which the launcher publishes the state of the run, as a retained message."""
    return f"{root(run)}/status"


def last_will(run: str) -> str:
    """Return the MQTT topic on which the broker announces that the launcher's connection has broken."""
    return f"{root(run)}/will"


def outgoing(run: str, sender: int, to: int) -> str:
    """Return the topic for frames from the node `sender` to another node, to `ALL`, or to the `LAUNCHER`."""
    return f"{root(run)}/from/{sender}/{_name(to)}"


def incoming(run: str, receiver: int, n: int) -> list[str]:
    """Return the topics to which `receiver` (a node or the `LAUNCHER`) subscribes for the frames of all other nodes."""
    to = (LAUNCHER,) if receiver == LAUNCHER else (ALL, receiver)
    return [outgoing(run, sender, each) for sender in range(n) if sender != receiver for each in to]


def sender_of(topic: str) -> str:
    """Return the sender's number, as text, from a topic made by `outgoing`; "" for any other topic."""
    return topic.split("/")[3] if topic.count("/") == 4 else ""


def written_by_launcher(run: str) -> tuple[str, ...]:
    """Return the topic filters on which only the launcher may publish."""
    return (f"{root(run)}/config/#", run_status(run), last_will(run))


def written_by_node(run: str, replica: int) -> tuple[str, ...]:
    """Return the topic filters on which only the node for `replica` may publish."""
    return (f"{root(run)}/from/{replica}/#",)


def _name(member: int) -> str:
    return {ALL: "all", LAUNCHER: "launcher"}.get(member, str(member))
