"""The `assembler` adversary, which collects the signatures that it receives and forges new messages from them.

It chooses an attack (a `Habit`) once and repeats it in every view. A single attack would only delay a protocol; a
repeated one can stall it for good. Other adversaries only edit the messages of an honest replica.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from random import Random
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta, Struct

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.byzantine.signature_pool import CACHE_SIZE, SignaturePool, as_key, fields, records_in_fields
from quorbit.consensus.byzantine.wrapper import Byzantine, Part, rewritten
from quorbit.consensus.effects import Broadcast, Effect, Send
from quorbit.consensus.message_parts import is_collection, is_record, map_parts, parts_of
from quorbit.consensus.messages import Ancestors, Block, Certificate, Fetch, Message
from quorbit.consensus.type_hints import Hint
from quorbit.consensus.types import Height, ReplicaId, View

MAX_COPIES = 1024
"""The maximum number of copies of a message: as many as a `ChainReplica` buffers for one missing block."""


class Habit(Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One attack that the `assembler` adversary repeats: a type of message, its recipients and its timing."""

    says: str
    """The name of the message type, such as `Timeout`."""
    to: Literal["one", "follower", "leader", "all"] = "all"
    """The recipients: one fixed other replica, one replica that does not lead, the leader, or all other replicas."""
    chance: Annotated[float, Meta(ge=0, le=1)] = 0.0
    """The probability of sending after each received message; with 0, it sends whenever a new certificate becomes
    possible."""
    late: Annotated[float, Meta(ge=0, le=100)] = 0.0
    """The delay before sending, as a fraction of the view timeout."""
    copies: Annotated[int, Meta(ge=1, le=MAX_COPIES)] = 1
    invents: bool = False
    """True if each copy refers to different blocks that do not exist."""
    coins: int = 0
    """The seed for all other choices in building the message, so that they are the same each time."""
    manners: int = 0
    """The seed that decides, per kind of message, which replicas get the wrapped replica's messages and whether it gets
    theirs; 0 filters nothing. Only the first habit's value is used."""

    @classmethod
    def read(cls, text: str) -> Habit:
        """Parse an attack rule, such as "Timeout to=leader late=0.5". Raises `ValueError` if it is invalid."""
        says, *others = text.split() or [""]
        if wrong := [each for each in others if each.count("=") != 1]:
            raise ValueError(f"{wrong[0]!r} is not of the form name=value")
        return msgspec.convert({"says": says, **dict(each.split("=") for each in others)}, cls, strict=False)

    def __str__(self) -> str:
        others = {name: getattr(self, name) for name in self.__struct_fields__[1:]}
        defaults = dict(zip(self.__struct_fields__[1:], self.__struct_defaults__, strict=True))
        told = (f"{name}={str(value).lower()}" for name, value in others.items() if value != defaults[name])
        return " ".join([self.says, *told])

    @classmethod
    def drawn(cls, rng: Random, messages: Sequence[type[Message]]) -> Habit:
        """Draw a random attack that forges messages of one of the types in `messages`."""
        said = [kind for kind in messages if kind not in (Fetch, Ancestors)]
        proving = [kind for kind in said if records_in_fields(kind)]
        copies, invents = rng.choice([*[(1, False)] * 12, (1, True), (1, True), (100, True), (MAX_COPIES, False)])
        return cls(
            says=rng.choice([*said, *proving, *proving]).__name__,
            to=rng.choice(["one", "one", "follower", "leader", "all"]),
            chance=rng.choice([0, 0, 0, 0.1]),
            late=rng.choice([0, 0, 0, round(rng.random(), 2)]),
            copies=copies,
            invents=invents,
            coins=rng.getrandbits(16),
            manners=rng.getrandbits(16),
        )


class Assembler(Byzantine):
    name = "assembler"
    does = (
        "builds new certificates and messages from all that it has received, also for blocks that do not exist, "
        "and sends them according to one or two `habits`"
    )
    suits = "leaders"
    takes = ("habits",)
    drawn_alone = True

    def __init__(self, part: Part) -> None:
        super().__init__(part)
        protocol, committee = part.protocol, part.seat.committee
        self._habit_rng, self._choice_rng, self._id_rng = (Random(part.seat.random.getrandbits(64)) for _ in range(3))
        drawn = [Habit.drawn(self._habit_rng, protocol.messages) for _ in range(self._habit_rng.randint(1, 2))]
        self.habits = [*map(Habit.read, part.adversary.habits)] or drawn
        self._messages = {kind.__name__: kind for kind in protocol.messages}
        self._heard = SignaturePool(protocol.messages, committee, protocol.facts.certificate_size(committee))
        self._signed: BoundedDict[Hashable, bool] = BoundedDict(CACHE_SIZE)
        """The statements that the adversary sent to itself to get them signed; True until the signed copy
        comes back."""
        self._recipients_by_kind: dict[str, frozenset[int]] = {}
        """For each kind of message, the replicas that the wrapped replica may send it to. The wrapped replica receives
        that kind from others only if it is in the set itself."""
        self._rests_until_ns: dict[Habit, int] = {}

    def edit_message(self, outgoing: Send | Broadcast) -> Iterable[Effect]:
        return self.send_only_to(outgoing, self._allowed_recipients(outgoing.message.kind).__contains__)

    def receive(self, sender: ReplicaId, message: Message, now_ns: int) -> Sequence[Effect]:
        self.now_ns = now_ns
        effects: list[Effect] = []
        if sender == self.me and self._signed.get(key := as_key(message.statement())):
            self._signed[key] = False
        elif sender == self.me or not self.active or self.me in self._allowed_recipients(message.kind):
            effects += super().receive(sender, message, now_ns)
        news = self._heard.learn(sender, message)
        if self.active:
            if sender != self.me:
                effects += self._sign_too(message)
            for habit in self.habits:
                if (self._habit_rng.random() < habit.chance if habit.chance else news) and self._may_run(habit):
                    effects += self._run_habit(habit)
        return effects

    def _allowed_recipients(self, kind: str) -> frozenset[int]:
        """Return the replicas that still get this adversary's honest messages of `kind`, drawn once per type."""
        if kind not in self._recipients_by_kind:
            seed, everybody = self.habits[0].manners if self.habits else 0, range(self.n)
            rng = Random(f"{seed}/{kind}")
            some = rng.sample(everybody, rng.randint(1, self.n))
            chosen = rng.choice([everybody, everybody, some, [*some, self.me], [self.me]]) if seed else everybody
            self._recipients_by_kind[kind] = frozenset(chosen)
        return self._recipients_by_kind[kind]

    def _sign_too(self, message: Message) -> Iterator[Effect]:
        """Obtain this adversary's own signature on a copy of a peer's `message`, for use in later forgeries.

        Messages are signed only when sent, so this yields a `Send` of the copy to the adversary itself. It yields
        nothing if the signature would be useless.
        """
        if message.proposes() is None and self._heard.helps(message.statement()):
            hints = fields(type(message))
            senders = [name for name, hint in hints.items() if hint.kind is ReplicaId and not hint.is_optional]
            own = rewritten(message, **dict.fromkeys(senders, self.me))
            key = as_key(own.statement())
            if key not in self._signed:
                self._signed.put(key, True)
                yield Send(self.me, own)

    # Carrying out habits

    def _may_run(self, habit: Habit) -> bool:
        """Rate-limit the attack `habit`: return True if it may run now, and if so record that it has run.

        Only attacks that send several copies of a message are limited. They may run four times per view timeout.
        """
        if self._rests_until_ns.get(habit, 0) > self.now_ns:
            return False
        self._rests_until_ns[habit] = self.now_ns + (self.view_timeout_ns // 4 if habit.copies > 1 else 0)
        return True

    def _run_habit(self, habit: Habit) -> Iterator[Effect]:
        """Build and send the attack's message, if enough signatures and blocks were received."""
        self._choice_rng.seed(habit.coins)
        view = self._choose_view()
        try:
            made = self._build_value(Hint(self._messages[habit.says]), "", view, {})
        except LookupError, ValueError, RecursionError:  # the last for a type that contains itself
            return
        hearers = self._choose_recipients(habit, view)
        copies = [self._with_random_ids("", made) if habit.invents else made for _ in range(habit.copies)]
        outgoing: list[Effect] = [Send(to, message) for message in copies for to in hearers]
        self.count_deviation()
        yield from [self.later(round(habit.late * self.view_timeout_ns), outgoing)] if habit.late else outgoing

    def _leader(self, view: int) -> ReplicaId:
        return self.seat.leaders(self.seat.committee, View(view))

    def _choose_view(self) -> View:
        view, turns = self._heard.view, self.n * self._part.protocol.facts.views_per_turn
        own = [each for each in range(max(0, view - turns), view + turns) if self._leader(each) == self.me] or [view]
        return View(self._choice_rng.choice([view, view, view, view + 1, max(0, view - 1), own[0], own[-1]]))

    def _choose_recipients(self, habit: Habit, view: View) -> Sequence[ReplicaId]:
        others = [ReplicaId(each) for each in range(self.n) if each != self.me]
        followers = [each for each in others if each != self._leader(view)]
        if habit.to == "all":
            return others
        if habit.to == "leader":
            return [each for each in others if each not in followers]
        among = others if habit.to == "one" else followers
        return [among[habit.coins % len(among)]] if among else among

    # Building values from their type annotations

    def _build_value(self, hint: Hint, name: str, view: View, beside: dict[str, Any]) -> Any:
        """Build the value of one field of a forged message for `view`, using data received from peers.

        `name` and `hint` are the field's name and type. `beside` holds the fields built so far. Raises `LookupError` if
        no suitable data was received.
        """
        if hint.is_optional:
            if self._choice_rng.random() < 0.3:
                return None
            hint = hint.alternatives[0]
        if hint.item is not None:
            return hint.collect(self._build_items(hint.item, name, view, beside))
        if hint.is_fixed_tuple:
            return self._build_fixed_tuple(hint, name, view, beside)
        if hint.kind is View:
            return view if name == "view" else View(max(0, view - self._choice_rng.choice([1, 1, 2])))
        if hint.kind is ReplicaId:
            return self.me
        if not hint.is_record:
            return self._heard.values[name]
        if hint.is_subclass(Certificate):
            return self._build_certificate(hint.kind, name, range(view + 1))
        if hint.kind is Block:
            return self._build_block(view, beside)
        if hint.is_subclass(Message) and not records_in_fields(hint.type):
            votes = [*self._heard.said[hint.kind].values()][-4:]
            return rewritten(self._choice_rng.choice([*self._choice_rng.choice(votes).values()]))
        values: dict[str, Any] = {}
        for field, inner in fields(hint.type).items():
            values[field] = self._build_value(inner, field, view, values)
        return hint.kind(**values)

    def _build_fixed_tuple(self, hint: Hint, name: str, view: View, beside: dict[str, Any]) -> Any:
        """Forge a tuple such as (replica, certificate). One without records is the last that was received."""
        if any(each.is_record for each in hint.arguments):
            return tuple(self._build_value(each, name, view, beside) for each in hint.arguments)
        return self._heard.values.get(name, ())

    def _build_block(self, view: View, beside: dict[str, Any]) -> Block:
        """Build a new block for a forged message in `view`. `beside` holds the message's fields built so far."""
        seat, blocks = self.seat, self._heard.blocks
        # Extend the block that a certificate in those fields names, or else one of the four latest blocks.
        named = [each.block for each in _certificates(beside.values()) if hasattr(each, "block")]
        parent = blocks[named[0]] if named else self._choice_rng.choice([*blocks.values()][-4:])
        payload = seat.payloads(self.now_ns, seat.block_max_bytes, parent)
        return Block(parent.id, Height(parent.height + 1), view, self.me, payload)

    def _build_certificate(self, kind: type[Certificate], name: str, views: range) -> Certificate:
        """Build a random certificate of one of `views` from the collected signatures, for the field `name`."""
        # Favour the two newest certificates, and the voting phases that peers have used in that field.
        known = sorted((each for each in self._heard.proofs(kind) if each[0] in views), key=lambda each: each[0])
        phases = self._heard.phases.get(name, ())
        fits = [each for each in known if each[1] in phases] or known
        _, _, make = self._choice_rng.choice(fits[-2 if self._choice_rng.random() < 0.7 else 0 :])
        return make(self._choice_rng)

    def _build_items(self, item: Hint, name: str, view: View, beside: dict[str, Any]) -> Sequence[Any]:
        """Forge the items of a collection, such as a list of certificates, for a message in `view`.

        An item may pair a certificate with its view, or a message with its sender, as those of a mapping do. Other
        items are those last received in a field called `name`.
        """
        positions = item.arguments if item.is_fixed_tuple else (item,)
        others = [each for each in positions if not _is_number(each)]
        if len(others) != 1 or not others[0].is_subclass((Certificate, Message)):
            known = self._heard.values.get(name, ())
            return parts_of(known) if is_collection(known) else ()
        proofs = self._build_proofs(others[0].kind, name, view, beside)
        if not item.is_fixed_tuple:
            return [*proofs.values()]
        return [tuple(number if _is_number(each) else proof for each in positions) for number, proof in proofs.items()]

    def _build_proofs(self, kind: Any, name: str, view: View, beside: dict[str, Any]) -> dict[Any, Any]:
        """Return a quorum's messages in `view` by sender, or certificates of the views just before it by view."""
        if issubclass(kind, Message):
            return self._heard.quorum(self._choice_rng, self._heard.said[kind][view])
        guessed_view = view - self._choice_rng.choice([2, 3])
        proven_view = max((each.view for each in _certificates(beside.values())), default=guessed_view)
        views = range(max(proven_view + 1, view - self.n), view)
        return {each: self._build_certificate(kind, name, range(each, each + 1)) for each in views}

    def _with_random_ids(self, name: str, value: Any) -> Any:
        """Return the part `name` with random block ids, except inside certificates and payloads."""
        if name in ("payload", "signature") or isinstance(value, Certificate):
            return value
        if isinstance(value, bytes):
            return self._id_rng.randbytes(len(value) or 32)
        return map_parts(value, self._with_random_ids)


def _is_number(hint: Hint) -> bool:
    return hint.kind in (int, ReplicaId, View)


def _certificates(values: Iterable[Any]) -> Iterator[Certificate]:
    """Yield the certificates among the `values` of a message's fields, and those that nested messages declare."""
    for value in values:
        if isinstance(value, Certificate):
            yield value
        elif is_record(value) and hasattr(value, "certificates"):
            yield from value.certificates()
