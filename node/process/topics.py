"""The names of the MQTT topics of a run.

A node publishes only on topics that contain the number of one of its replicas as the sender. A broker started by
Quorbit enforces this.
"""

from collections.abc import Collection

from quorbit.node.process.frame_types import ALL, LAUNCHER


def root(run: str) -> str:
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
    return f"{root(run)}/from/{sender}/{name_of(to)}"


def incoming_at_launcher(run: str, n: int) -> list[str]:
    """Return the MQTT topics on which the launcher receives messages from the `n` replicas of `run`."""
    return [outgoing(run, sender, LAUNCHER) for sender in range(n)]


def incoming_at_node(run: str, replicas: Collection[int], n: int) -> list[str]:
    """Return the MQTT topic filters to which a node subscribes, to receive all messages for its `replicas`."""
    broadcasts = [outgoing(run, sender, ALL) for sender in range(n) if any(each != sender for each in replicas)]
    return [*broadcasts, *(f"{root(run)}/from/+/{replica}" for replica in sorted(replicas))]


def probe_at_launcher(run: str) -> str:
    """Return a topic like those of the configurations, on which the launcher can test the broker unheard."""
    return f"{root(run)}/config/probe"


def probe_at_node(run: str) -> str:
    """Return a topic like those of the nodes' frames, on which their account can be tested unheard."""
    return f"{root(run)}/from/probe/launcher"


def receiver_of(topic: str) -> str:
    """Return the receiver that a node's MQTT `topic` names: a replica's number as text, "all" or "launcher"."""
    return topic.rpartition("/")[2]


def sender_of(topic: str) -> str:
    """Return the sender's number, as text, from a topic made by `outgoing`; "" for any other topic."""
    return topic.split("/")[3] if topic.count("/") == 4 else ""


def written_by_launcher(run: str) -> tuple[str, ...]:
    """Return the topic filters on which only the launcher may publish."""
    return (f"{root(run)}/config/#", run_status(run), last_will(run))


def written_by_node(run: str, replica: int) -> tuple[str, ...]:
    """Return the topic filters on which only the node for `replica` may publish."""
    return (f"{root(run)}/from/{replica}/#",)


def name_of(member: int) -> str:
    """Return the text that stands for `member` in MQTT topics: a replica's number, "all" or "launcher"."""
    return {ALL: "all", LAUNCHER: "launcher"}.get(member, str(member))
