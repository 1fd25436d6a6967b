"""Validation of `[[fault]]` tables: keys, targets, time windows, orbital conditions, and schedules of Twins attacks."""

from collections.abc import Iterator, Mapping

from quorbit.consensus.byzantine import BEHAVIOURS, declaration_of
from quorbit.consensus.byzantine.message_assembler import Habit
from quorbit.consensus.byzantine.twins import Twins
from quorbit.consensus.replica import Dag, LaneCuts
from quorbit.network.delivery.faults import NETWORK_FAULTS
from quorbit.network.key_declarations import keys_of
from quorbit.network.space.conditions import CONDITIONS, Belt
from quorbit.network.space.link_names import REPLICAS_AT, ends_of
from quorbit.node.attack_registry import is_attack, load_attack
from quorbit.node.protocol_registry import advise_on_file_name, load_protocol
from quorbit.scenario.checks.protocol import facts_of, is_lottery
from quorbit.scenario.fault_kinds import FAULTS, Crash, Misbehaviour
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.labels import usual_of
from quorbit.scenario.mistakes import Mistake, until_unreadable
from quorbit.scenario.models import LEADER, Fault
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import Choice, did_you_mean

_BYZANTINE = Misbehaviour.name
_SCHEDULE = ("leaders", "partitions", "votes_reach")
_ATTACK_KEYS = ("victims", "delay_ms")
_BEHAVIOUR_KEYS = (*_ATTACK_KEYS, "habits", *_SCHEDULE)
KINDS_BY_KEY: dict[str, list[str]] = {
    key: [_BYZANTINE] for key in ("behaviour", "victims", "habits", "relay_loss", *_SCHEDULE)
}
"""For each optional fault key, the kinds of fault that accept it."""
for _kind in FAULTS.values():
    for _key in _kind.keys:
        KINDS_BY_KEY.setdefault(_key.name, []).append(_kind.name)


def possible_fault_keys(written: Mapping[str, object]) -> list[str]:
    """Return the keys that a fault can have. Its kind may be `written` under another key, such as `type`."""
    values = (written.get("kind"), *written.values())
    kind = next((value for value in values if isinstance(value, str) and value in FAULTS), None)
    return [name for name in Fault.model_fields if name not in KINDS_BY_KEY or kind in KINDS_BY_KEY[name]]


def check_fault(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    """Run all checks on one `[[fault]]` table, such as those of its keys, targets and time window."""
    yield from until_unreadable(_check_keys(fault, path))
    yield from until_unreadable(_check_transport(places, fault, path))
    yield from until_unreadable(_check_draw(fault, path))
    yield from until_unreadable(_check_behaviour(places, fault, path))
    yield from until_unreadable(_check_targets(places, fault, path))
    yield from until_unreadable(_check_window(places, fault, path))
    yield from until_unreadable(_check_period(fault, path))
    yield from until_unreadable(_check_condition(places, fault, path))
    yield from until_unreadable(_check_random_crashes(fault, path))
    yield from until_unreadable(_check_schedule(places, fault, path))
    yield from until_unreadable(_check_habits(places, fault, path))


def _check_keys(fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    needed = [key.name for key in FAULTS[fault.kind].keys if key.needed]
    for key in (*needed, *(("behaviour",) if fault.kind == _BYZANTINE else ())):
        if getattr(fault, key) is None:
            usual = usual_of(Fault, key)
            example = f", such as {key} = {usual.example}" if usual else ""
            yield Mistake((*path, key), f'missing; kind = "{fault.kind}" needs it{example}')
    for key, kinds in KINDS_BY_KEY.items():
        value = getattr(fault, key)
        if value is not None and fault.kind not in kinds:
            yield Mistake((*path, key), f'belongs to kind = "{kinds[0]}", not to kind = "{fault.kind}"', value)


def _check_transport(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    kind = NETWORK_FAULTS.get(fault.kind)
    if kind is not None and not kind.with_transport and places.draft.network.transport.rules is not None:
        remedy = 'network.transport.kind = "none"'
        if places.draft.network.has_own_transport:
            remedy = 'network.model = "links", without a transport'
        yield Mistake(
            (*path, "kind"), f"acts on whole messages, and a transport sends packets; use {remedy}", fault.kind
        )


def _check_draw(fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    if fault.count is not None and fault.share is not None:
        yield Mistake((*path, "share"), "cannot be given together with count; remove one of them", fault.share)
    if fault.among is not None and fault.count is None and fault.share is None:
        yield Mistake((*path, "among"), "needs count or share", fault.among)
    elif fault.among == "links" and FAULTS[fault.kind].harms not in ("places", "relays"):
        yield Mistake((*path, "among"), f'needs kind = "outage" or "blackhole", not "{fault.kind}"', fault.among)
    elif fault.among == "links" and fault.during is not None:
        yield Mistake((*path, "among"), f'no link is in the {fault.during}: use "satellites"', fault.among)
    if fault.avoid_after_s is not None and FAULTS[fault.kind].harms != "relays" and fault.relay_loss is None:
        yield Mistake((*path, "avoid_after_s"), 'needs kind = "blackhole", or relay_loss', fault.avoid_after_s)


def _check_behaviour(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    """Check that the Byzantine behaviour exists, applies to the protocol, and accepts the given keys."""
    name = fault.behaviour
    if fault.kind != _BYZANTINE or name is None:
        return
    if (why := _why_no_behaviour(places, name)) is not None:
        yield Mistake((*path, "behaviour"), why, name)
        return
    behaviour = declaration_of(name)
    takes = _ATTACK_KEYS if is_attack(name) else behaviour.takes
    for key in _BEHAVIOUR_KEYS:
        if getattr(fault, key) is not None and key not in takes:
            yield Mistake((*path, key), f'has no effect with behaviour = "{name}"', getattr(fault, key))
    if behaviour.aims_at == "clients" and not places.draft.client:
        yield Mistake((*path, "behaviour"), "is aimed at clients, and there is no [[client]]", name)
    elif behaviour.aims_at == "clients" and not fault.victim_names:
        text = f'missing; behaviour = "{name}" needs it: the endpoints of clients, such as {places.draft.client[0].at}'
        yield Mistake((*path, "victims"), text)
    for index, victim in enumerate(fault.victim_names or ()):
        where = (*path, "victims") if isinstance(fault.victims, str) else (*path, "victims", index)
        if victim.startswith("link/"):
            yield Mistake(where, f"victims are {behaviour.aims_at}, not links", victim)
        elif (why := places.target_mistake(victim)) is not None:
            yield Mistake(where, why, victim)
    protocol = places.draft.consensus.protocol
    wanted = {"leaders": False, "mining": True}.get(behaviour.suits)
    if name == Twins.name and is_lottery(protocol):
        text = 'would double a miner\'s power, because both copies mine; for a fork, use "private_attack"'
        if fault.leaders is None:  # a schedule has its own refusal
            yield Mistake((*path, "behaviour"), text, name)
    elif wanted is not None and wanted != is_lottery(protocol):
        yield Mistake((*path, "behaviour"), f"does not apply to {protocol}, which has no {behaviour.suits}", name)


def _why_no_behaviour(places: Places, name: str) -> str | None:
    """Return why `name` is neither a built-in behaviour nor an attack that can be loaded, or None."""
    if name in BEHAVIOURS:
        return None
    if not is_attack(name):
        return advise_on_file_name(name) or Choice().refusal(name, (*BEHAVIOURS, "package.module:Class"))
    try:
        load_attack(name, places.draft.consensus.protocol_folder)
    except LookupError as error:
        return str(error)
    return None


def _check_habits(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    """Check that each of `fault.habits` parses and names a message type of the protocol."""
    if facts_of(places.draft.consensus.protocol) is None:
        return
    for index, text in enumerate(fault.habits or ()):
        where = (*path, "habits", index)
        try:
            says = Habit.read(text).says
        except ValueError as error:
            yield Mistake(where, f'must be like "Timeout to=leader late=0.5": {error}', text)
            continue
        kinds = tuple(kind.__name__ for kind in load_protocol(places.draft.consensus.protocol).messages)
        if says not in kinds:
            yield Mistake(where, Choice().refusal(says, kinds), text)


def _check_targets(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    single, drawn = isinstance(fault.target, str), fault.count is not None or fault.share is not None
    if not fault.targets:
        yield Mistake((*path, "target"), "needs at least one target", [])
    if "all" in fault.targets and FAULTS[fault.kind].divides and fault.during is None and not drawn:
        yield Mistake((*path, "target"), "leaves no replica on the other side of the partition", fault.target)
    for index, target in enumerate(fault.targets):
        where = (*path, "target") if single else (*path, "target", index)
        yield from until_unreadable(_check_target(places, fault, target, where))


def _check_target(places: Places, fault: Fault, target: str, path: KeyPath) -> Iterator[Mistake]:
    if target == LEADER:
        if (why := _why_no_leader(places, fault)) is not None:
            yield Mistake(path, why, target)
    elif target.startswith("link/") and not FAULTS[fault.kind].on_links:
        *some, last = (kind.name for kind in FAULTS.values() if kind.on_links)
        yield Mistake(path, f"links can have {', '.join(some)} or {last}, not {fault.kind}", target)
    elif _names_replicas_at_ends(target) and FAULTS[fault.kind].harms != "messages":
        yield Mistake(path, f'{fault.kind} acts on the link itself; leave out "{REPLICAS_AT}"', target)
    elif (why := places.target_mistake(target)) is not None:
        meant = did_you_mean(target, (LEADER,), likeness=0.8)
        yield Mistake(path, f'"{target}" matches nothing{meant}' if meant else why, target)


def _names_replicas_at_ends(target: str) -> bool:
    return target.startswith("link/") and any(end.startswith(REPLICAS_AT) for end in ends_of(target))


def _why_no_leader(places: Places, fault: Fault) -> str | None:
    """Return why the target "leader" does not stand for one replica in this fault, or None if it does."""
    protocol = places.draft.consensus.protocol
    facts = facts_of(protocol)
    if facts is not None and (not facts.has_leaders or isinstance(facts.shape, Dag | LaneCuts)):
        remedy = 'name a replica, or draw one with target = "all" and count = 1'
        why = "which has no chain" if facts.chainless else "in which any replica may propose a block at any time"
        return f"does not apply to {protocol}, {why}; {remedy}"
    for key in ("every_s", "during", "crashes_per_day"):
        if getattr(fault, key) is not None:
            remedy = "write one [[fault]] for each time, or name replicas"
            return f"cannot be combined with {key}, because the leader may differ each time; {remedy}"
    is_drawn = fault.count is not None or fault.share is not None
    if is_drawn and (fault.targets != (LEADER,) or fault.among not in (None, "replicas")):
        return "is one replica, and cannot be drawn among others; give it a [[fault]] of its own, without among"
    return None


def _check_window(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    if fault.of_dish:
        return  # a short run may end before the first pause
    if places.draft.duration_blocks is not None or (fault.every_s is not None and places.draft.at_s is not None):
        # The end of such a run is not known, and a window is only a part of the flight. The fault may lie outside.
        if fault.end_s is not None and fault.end_s <= fault.begin_s:
            yield Mistake((*path, "window_s"), "must begin before it ends", fault.window_s)
        return
    duration_s = places.draft.duration_s
    end_s = duration_s if fault.end_s is None else fault.end_s
    if not fault.begin_s < end_s <= duration_s:
        text = f"must begin before it ends and lie inside the run, 0 to {duration_s:g} s"
        yield Mistake((*path, "window_s"), text, fault.window_s)


def _check_period(fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    if fault.every_s is None:
        return
    if fault.end_s is None:
        yield Mistake(
            (*path, "every_s"), "needs window_s = [begin, end], the first of the repeated windows", fault.every_s
        )
    elif fault.every_s <= fault.end_s - fault.begin_s:
        text = f"must be longer than window_s, which lasts {fault.end_s - fault.begin_s:g} s"
        yield Mistake((*path, "every_s"), text, fault.every_s)
    for key in ("during", "crashes_per_day", "leaders"):
        if getattr(fault, key) is not None:
            yield Mistake((*path, "every_s"), f"cannot be combined with {key}, which has its own times", fault.every_s)


def _check_condition(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    """Check a fault's `during` key, which ties the fault to an orbital condition such as an eclipse.

    The key needs satellites. A setting that belongs to one condition is allowed only if `during` names that condition.
    """
    owners = {key.name: name for name, kind in CONDITIONS.items() for key in keys_of(kind)}
    if fault.during is None:
        for key in (*owners, "after_s"):
            if (value := getattr(fault, key)) is not None:
                during = f'during = "{owners[key]}"' if owners.get(key) else "during"
                yield Mistake((*path, key), f"has no effect without {during}", value)
        return
    if not places.draft.shell:
        yield Mistake((*path, "during"), "needs satellites, and there is no [[shell]]", fault.during)
    for key, name in owners.items():
        if name != fault.during and (value := getattr(fault, key)) is not None:
            yield Mistake((*path, key), f'belongs to during = "{name}", not to during = "{fault.during}"', value)
    if fault.crashes_per_day is not None:
        for key in ("after_s", *owners):
            if (value := getattr(fault, key)) is not None:
                yield Mistake((*path, key), "has no effect with crashes_per_day, which makes the crashes random", value)
    for index, target in enumerate(fault.targets):
        if target.startswith("link/"):
            where = (*path, "target") if isinstance(fault.target, str) else (*path, "target", index)
            yield Mistake(where, f"no link is in the {fault.during}: name its satellites", target)
    if fault.leaders is not None or fault.partitions is not None:
        yield Mistake((*path, "during"), "cannot be combined with a schedule, which has rounds", fault.during)


def _check_random_crashes(fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    """Check the keys that make a fault crash replicas at random times: `crashes_per_day` and `reboot_s`.

    - `reboot_s` requires `crashes_per_day`.
    - `crashes_per_day` requires kind = "crash". The key `during` must be absent or "belt" (a radiation belt).
    """
    if fault.crashes_per_day is None:
        if fault.reboot_s is not None:
            yield Mistake((*path, "reboot_s"), "has no effect without crashes_per_day", fault.reboot_s)
    elif fault.kind != Crash.name or fault.during not in (None, Belt.name):
        text = 'belongs to kind = "crash", without during or with during = "belt"'
        yield Mistake((*path, "crashes_per_day"), text, fault.crashes_per_day)


# Schedules of twins


def _check_schedule(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    """Check a fault's schedule of leaders and network partitions for the Twins attack, which duplicates replicas.

    The schedule must be complete, fit the committee, and be the only one in the scenario.
    """
    if fault.leaders is None and fault.partitions is None and fault.votes_reach is None:
        return
    for key, other in (("leaders", "partitions"), ("partitions", "leaders")):
        if getattr(fault, key) is None:
            yield Mistake((*path, key), f"missing; a schedule has {other} and {key}")
    yield from until_unreadable(_check_schedule_conflicts(places, fault, path))
    yield from until_unreadable(_check_schedule_leaders(places, fault, path))
    yield from until_unreadable(_check_schedule_partitions(places, fault, path))


def _check_schedule_conflicts(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    if len(fault.targets) != 1 or not fault.targets[0].startswith("replica/"):
        yield Mistake(
            (*path, "target"), "must be one replica, such as replica/3: a schedule has one twin", fault.target
        )
    if fault.victims is not None:
        yield Mistake(
            (*path, "victims"), "cannot be combined with a schedule, whose partitions decide which nodes are connected"
        )
    if fault.begin_s > 0 or fault.end_s is not None:
        yield Mistake((*path, "window_s"), "cannot be combined with a schedule, which has rounds", fault.window_s)
    scheduled = [each for each in places.draft.fault if each.leaders is not None or each.partitions is not None]
    if scheduled[0] is not fault:
        yield Mistake((*path, "leaders"), "is the second schedule: another fault has one")


def _check_schedule_leaders(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    if fault.leaders == ():
        yield Mistake((*path, "leaders"), "needs at least one round", [])
    for index, leader in enumerate(fault.leaders or ()):
        if not 0 <= leader < places.replicas:
            yield Mistake((*path, "leaders", index), f"must be between 0 and {places.replicas - 1}", leader)


def _check_schedule_partitions(places: Places, fault: Fault, path: KeyPath) -> Iterator[Mistake]:
    if fault.leaders is not None and fault.partitions is not None and len(fault.leaders) != len(fault.partitions):
        rounds = f"{len(fault.leaders)}, one for each leader, not {len(fault.partitions)}"
        yield Mistake((*path, "partitions"), f"must be {rounds}")
    if fault.votes_reach is not None and len(fault.votes_reach) != len(fault.partitions or ()):
        text = f"must be {len(fault.partitions or ())}, one list for each round, not {len(fault.votes_reach)}"
        yield Mistake((*path, "votes_reach"), text)
    nodes = list(range(places.replicas + 1))
    for key, by_round in (("partitions", fault.partitions), ("votes_reach", fault.votes_reach)):
        for index, groups in enumerate(by_round or ()):
            as_partitions = key == "votes_reach" and not groups
            if not as_partitions and sorted(*group for group in groups) != nodes:
                text = f"must have each of the nodes 0 to {places.replicas} in one group"
                yield Mistake((*path, key, index), text, groups)
