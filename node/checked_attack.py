"""The rule for a user's attack: it sees only the honest replica's messages and timers, and may return only such.

The honest replica's other effects, such as its commits and persisted state, bypass the attack. In a group or an epoch
the enclosing code acts on them, so an attack that could forge them would break more than its own replica.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from typing import Any, Final

from quorbit.consensus.byzantine import Byzantine, Part
from quorbit.consensus.effects import Broadcast, CancelTimer, Effect, Fact, Send, SetTimer
from quorbit.consensus.groups import Within
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import Recovered
from quorbit.consensus.types import ReplicaId
from quorbit.node.contract import BreachError, describe_definition
from quorbit.node.effect_validation import EffectValidator, short_repr

_MESSAGES_AND_TIMERS: Final = (Send, Broadcast, SetTimer, CancelTimer)
_validator: Final = cache(EffectValidator)


def checked(attack: type[Byzantine]) -> type[Byzantine]:
    """Return a subclass of `attack` that enforces the rule."""
    return type(attack.__name__, (_Checked, attack), {"_attack": attack})


class _Checked(Byzantine):
    """Precedes a user's class among the bases, so that `super()` calls the user's methods."""

    _attack: type[Byzantine]

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        if not hasattr(self, "_part"):
            raise self._breach("__init__", "does not pass its argument to super().__init__")
        self._validator = _validator(part.protocol.messages, part.seat.committee.n)
        self._bypassing: list[Effect] = []
        """The honest replica's effects in this event that the attack does not see."""
        self._passed_on: list[Effect] | None = None
        """What `edit` has returned in this event; None if the honest replica has not had the event."""

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        return self._handle("start", super().start, now_ns, recovered)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        if isinstance(message, Within):  # the attack's instance in that group gets it, unwrapped
            return self._handle("receive", Byzantine.receive, now_ns, self, sender, message)
        return self._handle("receive", super().receive, now_ns, sender, message)

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        if timer in self._waiting:  # `later` has checked these effects
            return self._waiting.pop(timer)
        return self._handle("fire", super().fire, now_ns, timer)

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        visible: list[Effect] = []
        for effect in effects:
            if isinstance(effect, _MESSAGES_AND_TIMERS):
                visible.append(effect)
            elif not (self._part.outermost and isinstance(effect, Fact)):
                self._bypassing.append(effect)
        self._passed_on = list(super().edit(visible))
        return list(self._passed_on)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        return self._call("edit_message", super().edit_message, (outgoing,), lambda: [outgoing])

    def later(self, delay_ns: int, effects: Iterable[Effect]) -> SetTimer:
        if not isinstance(effects, Iterable):
            raise TypeError(f"later() takes a list of messages and timers, not {short_repr(effects)}")
        held = list(effects)
        if (fault := self._fault_in(held)) is not None:
            raise ValueError(f"later() was given {fault}")
        return super().later(delay_ns, held)

    def _handle(self, method: str, handler: Callable[..., object], now_ns: int, *event: object) -> list[Effect]:
        """Pass an event to the attack. Return its effects after the bypassing ones, on which they may depend."""
        self.now_ns = now_ns
        self._bypassing, self._passed_on = [], None
        effects = self._call(method, handler, (*event, now_ns), lambda: self._passed_on)
        return [*self._bypassing, *effects]

    def _call(
        self,
        method: str,
        handler: Callable[..., object],
        arguments: Sequence[object],
        unchanged: Callable[[], list[Effect] | None],
    ) -> list[Effect]:
        """Call a method of the attack, and check its effects unless they equal those that `unchanged` returns."""
        counts, fault_number = self._part.misbehaviours, self._adversary.number
        counted = counts[fault_number]
        returned = handler(*arguments)
        if not isinstance(returned, Iterable):
            raise self._breach(method, f"returned {short_repr(returned)}, which is not a list of messages and timers")
        effects = list(returned)
        if effects == unchanged():
            return effects
        if (fault := self._fault_in(effects)) is not None:
            raise self._breach(method, f"returned {fault}")
        if counts[fault_number] == counted:  # or the run would report that the fault has changed nothing
            self.count_deviation()
        return effects

    def _fault_in(self, effects: Iterable[Any]) -> str | None:
        """Describe the first invalid effect, as in "SetTimer(…), whose delay is negative"; None if there is none."""
        for effect in effects:
            if not isinstance(effect, _MESSAGES_AND_TIMERS):
                return f"{short_repr(effect)}, but an attack may return only messages and timers"
            if (fault := self._validator.fault_in(effect)) is not None:
                return f"{short_repr(effect)}, {fault}"
        return None

    def _breach(self, method: str, fault: str) -> BreachError:
        return BreachError(f"{fault}{describe_definition(getattr(self._attack, method))}")
