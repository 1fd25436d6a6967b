"""Replicas that are told what happens by a script, and print what they do in plain words.

Messages take 10 ms, Δ is 100 ms, and computing takes no time. A script is a text of paragraphs: comments, commands, a
line `----`, and what happened. The commands are:

    start                         a new committee, the smallest that survives a faulty replica; `start 7` has seven
    start 16 in planes of 4       the same, for protocols that agree plane by plane
    start, a block every 200 ms   the same, with a pause between blocks
    run 40 ms                     time goes on, and what replicas do is printed
    run until all commit b2       the same; also `until 3 commits b2`
    run 40 ms, watching 3         the same, but only what replica 3 does is printed, and the answers to it
    skip 500 ms                   time goes on, and only what became final is printed
    crash 1                       the replica stops; what is sent to it is lost
    restart 1                     it begins again with what it had persisted
    cut off 3                     all that is sent to or by it is lost
    reconnect 3                   no longer

Each line says when, who, why and what: `20 ms  replicas 0-3: 3 votes to prepare b1 -> vote to commit b1`. Not printed
are what is persisted, timers that are set, and messages that change nothing. What a replica says to all comes back to
itself at once, and is counted.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import heappop, heappush
from itertools import groupby
from textwrap import wrap

from quorbit.consensus.effects import Settled
from quorbit.consensus.notarizing import Notarized, Nullify
from quorbit.consensus.protocols.alpenglow import Certificates, NotarizeFallback, Skip
from quorbit.consensus.protocols.autobahn import (
    Acknowledge,
    Autobahn,
    Batches,
    Commit,
    Confirm,
    Cuts,
    FetchBatches,
    FetchCuts,
    GiveUp,
    Prepare,
)
from quorbit.consensus.protocols.gasper_messages import Aggregates
from quorbit.consensus.protocols.monadbft import REFUSE, Advance, Recovery, Reproposal, TipCertificate
from quorbit.consensus.protocols.mysticeti import FetchRounds, FetchVertices, Vertices
from quorbit.consensus.protocols.orbitbft import InPlane
from quorbit.consensus.protocols.pbft import NewView, PrePrepare, StableCheckpoint, ViewChange
from quorbit.consensus.protocols.raft import Behind, Granted, LeaderHeartbeat, Outdated, RequestVote
from quorbit.consensus.protocols.streamlet import Echo
from quorbit.consensus.protocols.tendermint import NIL, Standing, Tendermint, TendermintProposal
from quorbit.protocol import (
    GENESIS,
    Adopted,
    Ancestors,
    Block,
    BlockId,
    Broadcast,
    CancelTimer,
    Committed,
    Committee,
    Dag,
    Effect,
    Entered,
    Fetch,
    Lockstep,
    Lottery,
    Message,
    Persist,
    Rejected,
    Replica,
    ReplicaId,
    Send,
    SetTimer,
    Speculated,
    Star,
    Timeout,
    TwoPaths,
    Vote,
)
from tests.consensus.stage import seat

MS = 1_000_000
DELAY_NS, DELTA_NS = 10 * MS, 100 * MS
LAST_NS = 60_000 * MS
COLUMNS = 120
Event = Callable[[], None]


class Play:
    """A committee of one protocol, its clock, and what is on its way."""

    def __init__(self, protocol: type[Replica], n: int, plane_size: int = 1, **parameters: float) -> None:
        self._protocol = protocol
        self._parameters = protocol.Parameters(**parameters)
        everybody = tuple(map(ReplicaId, range(n)))
        self._committee = Committee.of(
            n,
            resilience=protocol.facts.resilience,
            two_rounds=protocol.facts.two_rounds,
            planes=tuple(everybody[i : i + plane_size] for i in range(0, n, plane_size)) if plane_size > 1 else (),
        )
        self.words = Words(self._replica(0))
        self.now_ns = 0
        self.height = dict.fromkeys(range(n), 0)
        """The height up to which each replica has committed."""
        self._replicas: dict[int, Replica] = {}
        self._cut_off: set[int] = set()
        self._stores: list[dict[str | bytes, object]] = [{} for _ in range(n)]
        self._timers: dict[tuple[int, str], int] = {}
        """The serial number of the event that is each timer's; others are cancelled."""
        self._queue: list[tuple[int, int, Event]] = []
        self._serial = 0
        self._heard: defaultdict[tuple[int, str], set[int]] = defaultdict(set)
        self._done: dict[tuple[str, str], set[int]] = {}
        """Why and what, in this instant, and by whom."""
        self.watched: int | None = None
        """The only replica that is printed; None prints all."""
        for i in range(n):
            self.boot(i)

    # Commands

    def boot(self, i: int) -> None:
        """Start a replica with what it has persisted, if anything."""
        self._replicas[i] = self._replica(i)
        self._handle(i, "start", self._replicas[i].start(dict(self._stores[i]), self.now_ns))

    def crash(self, i: int) -> None:
        """Stop a replica; its timers are forgotten."""
        del self._replicas[i]
        self._timers = {(owner, timer): serial for (owner, timer), serial in self._timers.items() if owner != i}

    def cut_off(self, i: int) -> None:
        """Lose all that is sent to or by a replica from now on."""
        self._cut_off.add(i)

    def reconnect(self, i: int) -> None:
        """Lose nothing any more."""
        self._cut_off.remove(i)

    @property
    def living(self) -> Iterable[int]:
        """The replicas that have not crashed."""
        return self._replicas

    def run(self, until: Callable[[], bool]) -> Iterable[str]:
        """Handle events, instant by instant, and yield the lines that say what was done."""
        while True:
            assert self.now_ns < LAST_NS, "this leads to nothing"
            while self._queue and self._queue[0][0] == self.now_ns:
                heappop(self._queue)[2]()
            yield from self._lines()
            if until():
                return
            self.now_ns = self._queue[0][0]

    def wait(self, duration_ns: int) -> Callable[[], bool]:
        """A condition for `run`: so much time has passed."""
        self._at(duration_ns, lambda: None)
        end_ns = self.now_ns + duration_ns
        return lambda: self.now_ns >= end_ns

    def _replica(self, i: int) -> Replica:
        return self._protocol(
            seat(
                i,
                self._parameters,
                committee=self._committee,
                delta_ns=DELTA_NS,
                leaders=self._protocol.facts.leaders(),
            )
        )

    # What replicas ask for

    def _at(self, delay_ns: int, event: Event) -> int:
        self._serial += 1
        heappush(self._queue, (self.now_ns + delay_ns, self._serial, event))
        return self._serial

    def _handle(self, i: int, why: str, effects: Sequence[Effect]) -> None:
        """Carry out what a replica asks for; then it hears what it has said to itself."""
        own: list[Message] = []
        for effect in effects:
            said = self.words.effect(effect)
            if said and (self.watched in (None, i) or self._answers(effect)):
                self._done.setdefault((why, said), set()).add(i)
            if isinstance(effect, Persist):
                self._stores[i][effect.key] = effect.value
            elif isinstance(effect, SetTimer):
                self._set_timer(i, effect)
            elif isinstance(effect, CancelTimer):
                self._timers.pop((i, effect.timer), None)
            elif isinstance(effect, Committed):
                self.height[i] = effect.block.height
            elif isinstance(effect, Send | Broadcast):
                targets = [int(effect.to)] if isinstance(effect, Send) else effect.to or range(self._committee.n)
                own += [effect.message for to in targets if to == i]
                self._send(i, [to for to in targets if to != i], effect.message)
        for message in own:
            self._deliver(i, i, message, why)

    def _answers(self, effect: Effect) -> bool:
        """True if others help the replica that is watched."""
        return isinstance(effect, Send) and effect.to == self.watched and not self.words.counted(effect.message)

    def _set_timer(self, i: int, effect: SetTimer) -> None:
        def fire() -> None:
            if self._timers.get((i, effect.timer)) == serial:
                del self._timers[i, effect.timer]
                self._handle(i, self.words.timer(effect.timer), self._replicas[i].fire(effect.timer, self.now_ns))

        serial = self._timers[i, effect.timer] = self._at(effect.delay_ns, fire)

    def _send(self, source: int, targets: list[int], message: Message) -> None:
        for to in targets:
            if not self._cut_off & {source, to}:
                self._at(DELAY_NS, lambda to=to: self._deliver(source, to, message))

    def _deliver(self, source: int, to: int, message: Message, why: str = "") -> None:
        if to in self._replicas:
            votes = self._heard[to, self.words.counted(message)]
            votes.add(source)
            reason = self.words.heard(source, message, len(votes))
            if source == to and not self.words.counted(message):
                reason = why
            self._handle(to, reason, self._replicas[to].receive(ReplicaId(source), message, self.now_ns))

    # What is printed

    @property
    def introduction(self) -> str:
        """The size of the committee."""
        n, f, quorum = self._committee.n, self._committee.f, self._committee.quorum
        if isinstance(self._protocol.facts.shape, Lottery):
            return f"{n} miners of equal power"
        if self._protocol.facts.crashes_only:
            return f"{n} replicas, of which {self._committee.spare} may be down; {quorum} votes are a quorum"
        if planes := len(self._committee.planes):
            return f"{n} replicas in {planes} planes, of which {f} may be lost; {quorum} votes of planes are a quorum"
        return f"{n} replicas, of which {f} may be faulty; {quorum} votes are a quorum"

    @property
    def standing(self) -> str:
        """How far every replica has committed."""
        ends = sorted(set(self.height.values()), reverse=True)
        said = (
            f"{replicas([i for i in self.height if self.height[i] == end])} {f'up to b{end}' if end else 'nothing'}"
            for end in ends
        )
        return f"{f'{self.now_ns / MS:.0f} ms':>8}  committed so far: {', '.join(said)}"

    def _lines(self) -> Iterable[str]:
        done = [(why, tuple(sorted(who)), what) for (why, what), who in self._done.items()]
        self._done = {}
        time = f"{self.now_ns / MS:.0f} ms"
        for (why, who), same in groupby(done, key=lambda each: each[:2]):
            line = f"{time:>8}  {replicas(who)}: {why} -> {joined(what for _, _, what in same)}"
            yield from wrap(line, COLUMNS, subsequent_indent=" " * 14, break_on_hyphens=False)
            time = ""


class Words:
    """Plain words for effects and messages; blocks are b1, b2 by height, and b2' is the second one of its height."""

    def __init__(self, reader: Replica) -> None:
        """`reader` is a replica that is never started: Tendermint's knows which round of which height a view is."""
        self._reader = reader
        self._blocks = {GENESIS.id: "genesis"}
        self._at_height = Counter[int]()

    def effect(self, effect: Effect) -> str:
        """An effect as an infinitive; nothing for those that are not printed."""
        match effect:
            case Entered():
                return f"enter {self.view(effect.view)}"
            case Speculated():
                return f"expect {self.block(effect.block.id)} to stay"
            case Committed():
                return f"commit {self.block(effect.block.id)}"
            case Adopted() if isinstance(self._reader.facts.shape, Lockstep) or self._reader.facts.forks:
                return f"build on {self.block(effect.block.id)}"
            case Settled():
                return f"agree on {self.block(BlockId(effect.group))}"
            case Rejected():
                return f"reject it: {effect.reason.value}"
            case Broadcast():
                return self.said(effect.message)
            case Send():
                return f"{self.said(effect.message)} (to {effect.to})"
        return ""

    def view(self, view: int) -> str:
        """A view, as the protocol's paper calls it."""
        if isinstance(self._reader, Tendermint):
            return f"round {self._reader.round_of(view)} of height {self._reader.height_of(view)}"
        if isinstance(self._reader, Autobahn):
            return self._reader.view_name(self._reader.committee, view)
        names: dict[type, str] = {Lockstep: "epoch", Dag: "round", TwoPaths: "slot", Star: "term"}
        return f"{names.get(type(self._reader.facts.shape), 'view')} {view}"

    def block(self, block: BlockId) -> str:
        """The name of a block that has been proposed."""
        return self._blocks.get(block, "an unknown block")

    def _named(self, block: Block) -> str:
        if isinstance(self._reader.facts.shape, Dag):
            # All propose in every round: b3.1 is replica 1's block of round 3.
            self._blocks[block.id] = f"b{block.view}.{block.proposer}"
        if block.id not in self._blocks:
            self._blocks[block.id] = f"b{block.height}" + "'" * self._at_height[block.height]
            self._at_height[block.height] += 1
        return self._blocks[block.id]

    def said(self, message: Message) -> str:
        """What a replica does that says this, as an infinitive."""
        if block := message.proposes():
            return f"propose {self._named(block)} on {self.block(block.parent)}"
        match message:
            case Vote():
                return self._vote(message, "vote")
            case Aggregates():
                return "pass on the votes"
            case TendermintProposal():
                return f"propose {self.block(message.block.id)} again"
            case Acknowledge():
                return f"acknowledge {self.block(message.tip.block)}"
            case Prepare():
                return f"propose {self._cut(message)}"
            case Confirm():
                return f"show that a quorum votes for {self._cut(message)}"
            case Commit():
                return f"tell that {self._cut(message)} is decided"
            case GiveUp():
                return f"give up {self.view(message.view)}"
            case FetchBatches():
                return f"ask for {self.block(message.tip.block)}"
            case Batches():
                return f"send {joined(self.block(block.id) for block in reversed(message.blocks))}"
            case FetchCuts():
                return f"ask what was decided since slot {message.above}"
            case Cuts():
                return f"send {joined(f'cut {each.cut.slot}' for each in reversed(message.decisions))}"
            case FetchVertices() | FetchRounds():
                return "ask for what is missing"
            case Vertices():
                return f"send {joined(self.block(each.block.id) for each in message.vertices)}"
            case Reproposal():
                return f"propose {self._tip(message.timeout_certificate)} again"
            case Recovery():
                return f"ask all for {self._tip(message.timeout_certificate)}"
            case Advance():
                return f"tell that {self.block(message.certificate.block)} is certified"
            case Timeout():
                return f"give up {self.view(message.view)}"
            case ViewChange():
                return f"ask for {self.view(message.view)}"
            case NewView():
                return f"begin {self.view(message.view)}"
            case StableCheckpoint():
                return f"show that {self.block(message.committed.block)} is final"
            case InPlane(message=PrePrepare()):
                return f"put {self.block(BlockId(message.group))} before the plane"
            case InPlane():
                return self._in_plane(message, "vote")
            case Nullify():
                return f"vote to nullify {self.view(message.view)}"
            case Skip() | NotarizeFallback():
                return f"vote to {self._fallback(message)}"
            case Certificates():
                return f"pass on that {self._certified(message)}"
            case RequestVote():
                return f"ask {'who would vote for it' if message.early else 'for votes'} in {self.view(message.view)}"
            case Granted():
                return f"{'say that it would' if message.early else 'vote for it'} in {self.view(message.view)}"
            case LeaderHeartbeat():
                return f"tell that b{message.final} is final" if message.final else "tell that it is there"
            case Behind():
                return "answer that it is behind"
            case Outdated():
                return f"tell that it is {self.view(message.view)}"
            case Notarized() | Echo():
                return f"pass on that {self._notarized(message)}"
            case Standing():
                return f"report {self._standing(message)}"
            case Fetch() if message.block == NIL:
                return "ask for the round"
            case Fetch():
                return f"ask for {self.block(message.block)}"
            case Ancestors():
                first, last = message.blocks[0], message.blocks[-1]
                return f"send {self.block(first.id)}{'' if last is first else f' down to {self.block(last.id)}'}"
        raise TypeError(f"no words for {message}")

    def heard(self, source: int, message: Message, count: int) -> str:
        """Why a replica does what it does: the message that it has just heard, or how many say the same."""
        many = f"{count} {{}}{'s' if count > 1 else ''}"
        if block := message.proposes():
            return f"{self._named(block)} from {source}"
        match message:
            case Vote():
                return self._vote(message, many.format("vote"))
            case Nullify():
                return f"{many.format('vote')} to nullify {self.view(message.view)}"
            case Skip() | NotarizeFallback():
                return f"{many.format('vote')} to {self._fallback(message)}"
            case Certificates():
                return self._certified(message)
            case Timeout():
                return f"{many.format('timeout')} of {self.view(message.view)}"
            case Acknowledge():
                return f"{many.format('acknowledgement')} of {self.block(message.tip.block)}"
            case Prepare() | Confirm() | Commit():
                said = {Prepare: "proposed", Confirm: "has a quorum's votes", Commit: "is decided"}
                return f"{self._cut(message)} {said[type(message)]}"
            case GiveUp():
                return f"{count} gave up {self.view(message.view)}"
            case ViewChange():
                return f"{many.format('request')} for {self.view(message.view)}"
            case Granted():
                return f"{count} would" if message.early else many.format("vote")
            case LeaderHeartbeat():
                return f"heartbeat of {source}"
            case Behind():
                return f"{source} is behind"
            case Outdated():
                return f"{self.view(message.view)} has begun"
            case Notarized() | Echo():
                return self._notarized(message)
            case TendermintProposal():
                return f"{self.block(message.block.id)} again from {source}"
            case Reproposal():
                return f"{self._tip(message.timeout_certificate)} again from {source}"
            case Advance():
                return f"certificate of {self.block(message.certificate.block)} from {source}"
            case NewView():
                return f"{self.view(message.view)} begins"
            case StableCheckpoint():
                return f"proof from {source}"
            case InPlane(message=PrePrepare()):
                return f"{self.block(BlockId(message.group))} from {source}"
            case InPlane():
                return self._in_plane(message, many.format("vote"))
            case Aggregates():
                return f"votes from {source}"
            case Standing():
                return f"report from {source}"
        return f"{'blocks' if isinstance(message, Ancestors) else 'request'} from {source}"

    def _in_plane(self, message: InPlane, votes: str) -> str:
        phase = message.message.phase if isinstance(message.message, Vote) else "decide on"
        return f"{votes} in the plane to {phase} {self.block(BlockId(message.group))}"

    def counted(self, message: Message) -> str:
        """A name for what is counted together; nothing for messages of which one is enough."""
        spoken = message.message if isinstance(message, InPlane) else message
        alike = isinstance(
            spoken,
            Vote | Nullify | Skip | NotarizeFallback | Timeout | ViewChange | Granted | Acknowledge | GiveUp,
        )
        return self.said(message) if alike else ""

    def timer(self, timer: str) -> str:
        """A timer that has run out."""
        return "a block is found" if timer == "mine" else f"{timer} timer"

    def _vote(self, vote: Vote, votes: str) -> str:
        """`votes` is a verb or a number of votes; Tendermint's have names of their own."""
        block = "nil" if isinstance(self._reader, Tendermint) and vote.block == NIL else self.block(vote.block)
        if isinstance(self._reader, Tendermint):
            return f"{votes.replace('vote', vote.phase)} {'for ' if votes != 'vote' else ''}{block}"
        if vote.phase == REFUSE:
            return f"{'refuse' if votes == 'vote' else votes.replace('vote', 'refusal') + ' of'} what stands on {block}"
        return f"{votes} {'for' if vote.phase in ('vote', 'attestation') else f'to {vote.phase}'} {block}"

    def _cut(self, message: Prepare | Confirm | Commit) -> str:
        """The name of a cut, which is the same in all views of its slot."""
        return self._blocks.setdefault(message.cut.name, f"cut {message.cut.slot}")

    def _fallback(self, vote: Skip | NotarizeFallback) -> str:
        if isinstance(vote, Skip):
            return f"{'fall back to skipping' if vote.fallback else 'skip'} {self.view(vote.view)}"
        return f"fall back to {self.block(vote.block)}"

    def _certified(self, known: Certificates) -> str:
        """What certificates say, the strongest of each block alone."""
        final = {proof.block: f"{self.block(proof.block)} is final" for proof in known.final}
        notarized = {proof.block: f"{self.block(proof.block)} is notarized" for proof in known.notarized}
        fallbacks = [f"one may build on {self.block(proof.block)}" for proof in known.fallbacks]
        skipped = [f"{self.view(proof.view)} is skipped" for proof in known.skipped]
        return joined([*(notarized | final).values(), *fallbacks, *skipped]) or "nothing is certified"

    def _tip(self, gave_up: TipCertificate) -> str:
        return "nothing" if gave_up.tip is None else self.block(gave_up.tip.block.id)

    def _notarized(self, message: Notarized | Echo) -> str:
        if isinstance(message, Notarized) and message.chain.dummies:
            return f"{self.view(message.chain.length)} is nullified"
        newest = message.notarization if isinstance(message, Echo) else message.chain.notarization
        return f"{self.block(newest.block)} is notarized"

    def _standing(self, message: Standing) -> str:
        known = [f"{self.block(message.committed.block)} decided"]
        if message.polka is not None:
            known.append(f"{self.block(message.polka.block)} prevoted by a quorum")
        if message.over is not None:
            known.append(f"{self.view(message.over.view)} over")
        return joined(known)


def replicas(numbers: Sequence[int]) -> str:
    """`replica 1`, `replicas 0-3`, `replicas 0, 2-4`."""
    runs = [[i for _, i in run] for _, run in groupby(enumerate(numbers), key=lambda each: each[1] - each[0])]
    parts = [f"{run[0]}-{run[-1]}" if len(run) > 1 else f"{run[0]}" for run in runs]
    return f"replica{'s' if len(numbers) > 1 else ''} {', '.join(parts)}"


def joined(things: Iterable[str]) -> str:
    """Things in a row; of many blocks in a row, which come in order, the first and the last."""
    text = ", ".join(things)
    return re.sub(r"(commit b\S+?)(?:, commit b\S+?)+, commit (b[^\s,]+)", r"\1 to \2", text)


# Scripts


def played(text: str, protocol: type[Replica]) -> str:
    """A script with what happens today in place of what it says has happened."""
    stage = Stage(protocol)
    return "\n\n".join(stage.paragraph(each) for each in text.strip().split("\n\n")) + "\n"


class Stage:
    """Carries out the commands of a script, on one committee after the other."""

    def __init__(self, protocol: type[Replica]) -> None:
        self._protocol = protocol
        self._play = Play(protocol, self._smallest)

    @property
    def _smallest(self) -> int:
        return self._protocol.facts.resilience + 1

    def paragraph(self, text: str) -> str:
        """Comments as they are, then commands, each on a line, then what they lead to."""
        script = text.partition("\n----")[0]
        commands = [line for line in script.splitlines() if not line.startswith("#")]
        if not commands:
            return script
        return "\n".join((script, "----", *(line.rstrip() for command in commands for line in self.obey(command))))

    def obey(self, command: str) -> Iterator[str]:
        """Carry out one command; yields what is to be printed."""
        verb = command.split()[0].rstrip(",")
        rest = command.removeprefix(verb).strip()
        numbers = [int(number) for number in re.findall(r"\b\d+\b", rest)]
        if verb == "start":
            size, _, pause = rest.partition("every")
            interval = {"block_interval_ms": numbers[-1]} if pause else {}
            plane_size = numbers[1] if "planes" in size else 1
            n = numbers[0] if re.search(r"\d", size) else self._smallest
            self._play = Play(self._protocol, n, plane_size, **interval)
            yield self._play.introduction
        elif verb == "run":
            self._play.watched = numbers[-1] if "watching" in rest else None
            yield from self._play.run(self._condition(rest.partition(",")[0], numbers))
            self._play.watched = None
        elif verb == "skip":
            for _ in self._play.run(self._play.wait(numbers[0] * MS)):
                pass
            yield self._play.standing
        else:
            act = {"crash": Play.crash, "restart": Play.boot, "cut": Play.cut_off, "reconnect": Play.reconnect}[verb]
            act(self._play, numbers[0])

    def _condition(self, rest: str, numbers: Sequence[int]) -> Callable[[], bool]:
        if not rest.startswith("until"):
            return self._play.wait(numbers[0] * MS)
        heights, height = self._play.height, int(rest.rpartition(" b")[2])
        return lambda: all(heights[i] >= height for i in (self._play.living if "all" in rest else numbers))
