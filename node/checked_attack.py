"""The rule for a user's attack: it sees only the honest replica's messages and timers, and may return only such.

The honest replica's other effects, such as its commits and persisted state, bypass the attack. In a group or an epoch
the enclosing code acts on them, so an attack that could forge them would break more than its own replica.
"""

from collections.abc import Callable, Iterable, Sequence, Set
from functools import lru_cache
from typing import Any, Final

from quorbit.consensus.byzantine import Byzantine, Part
from quorbit.consensus.effects import Broadcast, CancelTimer, Effect, Send, SetTimer
from quorbit.consensus.groups import Within
from quorbit.consensus.messages import Message
from quorbit.consensus.replica import Recovered
from quorbit.consensus.types import ReplicaId
from quorbit.node.contract import BreachError, describe_definition
from quorbit.node.effect_validation import EffectValidator, short_repr

_MESSAGES_AND_TIMERS: Final = (Send, Broadcast, SetTimer, CancelTimer)
_LARGEST_NUMBER: Final = 2**50
"""A run records and adds up a block's numbers in 64 bits, even if every replica rejects the block."""
_validator: Final = lru_cache(maxsize=8)(EffectValidator)
"""The cache is bounded, because each run of a study has new classes of the user's."""


def checked(attack: type[Byzantine]) -> type[Byzantine]:
    """Return a subclass of `attack` that enforces the rule."""
    return type(attack.__name__, (_Checked, attack), {})


def stray_timers_key(fault_number: int) -> int:
    """Return the key that counts an attack's own timers, which never reach it, in the counter of misbehaviours.

    That counter reaches the result from every engine and from nodes. The key is negative, so no fault has it.
    """
    return -1 - fault_number


class _Checked(Byzantine):
    """Precedes a user's class among the bases, so that `super()` calls the user's methods.

    Its own members have mangled names, which cannot hide those of the user's class.
    """

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        if not hasattr(self, "_part"):
            raise self.__breach("__init__", "does not pass its argument to super().__init__")
        self.__validator = _validator(part.protocol.messages, part.seat.committee.n)
        self.__honest_timers: set[str] = set()
        """The names of the timers that the honest replica has set. The attack may set them, too."""
        self.__bypassing: list[Effect] = []
        """The honest replica's effects in this event that the attack does not see."""
        self.__passed_on: list[Effect] | None = None
        """What `edit` has returned in this event; None if the honest replica has not had the event."""

    def start(self, recovered: Recovered, now_ns: int) -> Sequence[Effect]:
        return self.__handle("start", super().start, now_ns, recovered)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        if isinstance(message, Within):  # the attack's instance in that group gets it, unwrapped
            return self.__handle("receive", Byzantine.receive, now_ns, self, sender, message)
        return self.__handle("receive", super().receive, now_ns, sender, message)

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        if timer.startswith(self._timer):  # `later` has checked its effects
            return Byzantine.fire(self, timer, now_ns)
        return self.__handle("fire", super().fire, now_ns, timer)

    def edit(self, effects: Sequence[Effect]) -> Sequence[Effect]:
        visible: list[Effect] = []
        for effect in effects:
            if isinstance(effect, _MESSAGES_AND_TIMERS):
                visible.append(effect)
            else:
                self.__bypassing += self._part.passed_on(effect)
        self.__honest_timers.update(each.timer for each in visible if isinstance(each, SetTimer))
        self.__passed_on = list(super().edit(visible))
        return list(self.__passed_on)

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        return self.__call("edit_message", super().edit_message, (outgoing,), lambda: [outgoing])

    def later(self, delay_ns: int, effects: Iterable[Effect]) -> SetTimer:
        if not isinstance(effects, Iterable):
            raise TypeError(f"later() takes a list of Send and Broadcast, not {short_repr(effects)}")
        held = list(effects)
        if (fault := self.__fault_in(held)) is not None:
            raise ValueError(f"later() was given {fault}")
        return super().later(delay_ns, self.__without_stray_timers(held))

    def __handle(self, method: str, handler: Callable[..., object], now_ns: int, *event: object) -> list[Effect]:
        """Pass an event to the attack. Return its effects after the bypassing ones, on which they may depend."""
        self.now_ns = now_ns
        self.__bypassing, self.__passed_on = [], None
        effects = self.__call(method, handler, (*event, now_ns), lambda: self.__passed_on)
        return [*self.__bypassing, *effects]

    def __call(
        self,
        method: str,
        handler: Callable[..., object],
        arguments: Sequence[object],
        unchanged: Callable[[], list[Effect] | None],
    ) -> list[Effect]:
        """Call a method of the attack, and check those of its effects that `unchanged` does not return."""
        counts, fault_number = self._part.misbehaviours, self._adversary.number
        counted = counts[fault_number]
        returned = handler(*arguments)
        if not isinstance(returned, Iterable):
            raise self.__breach(
                method, f"returned {short_repr(returned)}, which is not a list of Send, Broadcast and timers"
            )
        effects, original = list(returned), unchanged()
        known = set(map(id, original or ()))
        if (fault := self.__fault_in(each for each in effects if id(each) not in known)) is not None:
            raise self.__breach(method, f"returned {fault}")
        effects = self.__without_stray_timers(effects, known)
        if effects != original and counts[fault_number] == counted:  # or the fault would seem to have changed nothing
            self.count_deviation()
        return effects

    def __without_stray_timers(self, effects: list[Effect], known: Set[int] = frozenset()) -> list[Effect]:
        """Count and drop the attack's own timers. `known` has the identities of the effects that it did not make."""
        kept = [each for each in effects if id(each) in known or not self.__is_stray_timer(each)]
        if count := len(effects) - len(kept):
            self._part.misbehaviours[stray_timers_key(self._adversary.number)] += count
        return kept

    def __is_stray_timer(self, effect: Effect) -> bool:
        """Return True for a timer of the attack's own. It would reach the honest replica, which may mistake it."""
        if not isinstance(effect, SetTimer) or effect.timer in self.__honest_timers:
            return False
        takes_timers = type(self).__bases__[-1].fire is not Byzantine.fire  # type: ignore[attr-defined]
        return not (takes_timers or effect.timer.startswith(self._timer))

    def __fault_in(self, effects: Iterable[Any]) -> str | None:
        """Describe the first invalid effect, as in "SetTimer(…), whose delay is negative"; None if there is none."""
        for effect in effects:
            if not isinstance(effect, _MESSAGES_AND_TIMERS):
                return f"{short_repr(effect)}, but an attack may return only Send, Broadcast and the timers of later()"
            if isinstance(effect, Broadcast) and not isinstance(effect.to, tuple | list | range | Set | None):
                return f"{short_repr(effect)}, whose receivers must be a tuple, or None for all"
            fault = self.__validator.fault_in(effect)
            if fault is None and isinstance(effect, Send | Broadcast):
                fault = _fault_in_numbers(effect.message, self.seat.committee.n)
            if fault is not None:
                return f"{short_repr(effect)}, {fault}"
        return None

    def __breach(self, method: str, fault: str) -> BreachError:
        return BreachError(f"{fault}{describe_definition(getattr(type(self).__bases__[-1], method))}")


def _fault_in_numbers(message: Message, n: int) -> str | None:
    """Return a clause that names a number of `message` which a run cannot record, or None."""
    numbers = {"payload_bytes": message.payload_bytes}
    if (block := message.proposes()) is not None:
        if not 0 <= block.proposer < n:
            return f"whose block names the proposer {block.proposer}, but replicas are the integers 0 to {n - 1}"
        payload = block.payload
        numbers |= {"height": block.height, "view": block.view, "first": payload.first, "count": payload.count}
        numbers["size_bytes"] = payload.size_bytes
    for name, number in numbers.items():
        if not 0 <= number <= _LARGEST_NUMBER:
            return f"whose {name} is {number}, but must be from 0 to 2⁵⁰"
    return None
