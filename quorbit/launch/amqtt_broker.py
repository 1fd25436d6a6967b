"""The amqtt broker as a process: `python amqtt_broker.py CONFIGURATION`, with accounts that have topic filters.

It is a program of its own: it is started by its path and imports nothing of Quorbit.
"""

import asyncio
import hashlib
import hmac
import json
import logging
import sys
import warnings
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypedDict

from amqtt.broker import Broker
from amqtt.contexts import Action
from amqtt.plugins.base import BaseAuthPlugin, BaseTopicPlugin
from amqtt.session import Session


class Account(TypedDict):
    """The hash of an account's password, and its topic filters."""

    sha256: str
    may_write: list[str]
    may_read: list[str]


class Settings(TypedDict):
    """The content of the broker's configuration file: the address to listen on, and the user accounts."""

    bind: str
    users: dict[str, Account]


def covers(allowed: str, asked: str) -> bool:
    """Return True if the MQTT topic filter `allowed` matches every topic that `asked` matches.

    `asked` is a topic or another filter. For example, "a/#" covers "a/+", but "a/+" does not cover "a/#".
    """
    allowed_levels, asked_levels = allowed.split("/"), asked.split("/")
    for position, level in enumerate(allowed_levels):
        if level == "#":
            return True
        if position >= len(asked_levels) or asked_levels[position] == "#":
            return False
        if level not in ("+", asked_levels[position]):
            return False
    return len(asked_levels) == len(allowed_levels) or allowed_levels == [*asked_levels, "#"]


class AccountPlugin(BaseAuthPlugin, BaseTopicPlugin):  # type: ignore[misc]
    """Checks passwords, and the topics that an account publishes on and subscribes to."""

    @dataclass
    class Config:
        """The plugin's part of amqtt's configuration."""

        # The values are `Account`s, but amqtt's configuration check does not support TypedDict.
        users: dict[str, Any]

    async def authenticate(self, *, session: Session) -> bool:
        # A random password needs no slow hash, and a slow one would hold up everybody's messages.
        given = hashlib.sha256((session.password or "").encode()).hexdigest()
        user = self.config.users.get(session.username)
        return user is not None and hmac.compare_digest(given, user["sha256"])

    async def topic_filtering(self, *, session: Session, topic: str, action: Action) -> bool:
        user = self.config.users[session.username]
        allowed = user["may_write"] if action == Action.PUBLISH else user["may_read"]
        return any(covers(one, topic) for one in allowed)


class Subscriptions(dict[str, list[tuple[Session, int]]]):
    """amqtt's subscribers by topic filter, which may change while it iterates over them.

    amqtt 0.12 awaits within such loops. If another client subscribed meanwhile, a plain dictionary would raise an
    error, which closes a new client's connection or loses the message that is being passed on.
    """

    def __iter__(self) -> Iterator[str]:
        return iter(list(self.keys()))

    def items(self) -> Any:
        return [(topic, list(subscribers)) for topic, subscribers in super().items()]


class BrokerWithoutDeliveryChecks(Broker):  # type: ignore[misc]
    """Checks a receiver's permission only when it subscribes.

    amqtt would start a task to ask its plugins about each delivery, which takes nearly half of a broadcast's time.
    """

    async def _topic_filtering(self, session: Session, topic: str, action: Action) -> bool:
        if action == Action.RECEIVE:
            return True
        return bool(await super()._topic_filtering(session, topic, action))


async def start_broker(settings: Settings) -> Broker:
    broker = BrokerWithoutDeliveryChecks(
        {
            "listeners": {"default": {"type": "tcp", "bind": settings["bind"]}},
            "plugins": {f"{__name__}.{AccountPlugin.__name__}": {"users": settings["users"]}},
        }
    )
    broker._subscriptions = Subscriptions()
    await broker.start()
    return broker


async def serve(settings: Settings) -> None:
    """Serve until the process is ended."""
    await start_broker(settings)
    await asyncio.Event().wait()


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    logging.basicConfig(level=logging.ERROR)
    asyncio.run(serve(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))))
