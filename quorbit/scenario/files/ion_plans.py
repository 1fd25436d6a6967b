"""Parser for the contact plans of ION, NASA's implementation of delay-tolerant networking; see its manual ionrc(5)."""

import math
import re
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.network.arrays import SECOND_NS
from quorbit.network.tables.table_files import TableError
from quorbit.network.tables.text_files import warning_on_lines
from quorbit.scenario.files.time_windows import LAST_UNIX_S, check_overlaps, format_timestamp, parse_timestamp_ns
from quorbit.scenario.quantities import MAX_TIME_S

LOWEST_BYTES_PER_S: Final = 1.25e-4
"""The lowest rate of a link, as for the rates in a scenario: a bit in 1,000 seconds."""
_SYNTAX: Final = {
    ("a", "contact"): "START STOP FROM TO BYTES_PER_S [CONFIDENCE]",
    ("a", "range"): "START STOP FROM TO LIGHT_SECONDS [CONFIDENCE]",
    ("c", "contact"): "START FROM TO BYTES_PER_S [CONFIDENCE]",
    ("d", "contact"): "START FROM TO",
    ("d", "range"): "START FROM TO",
}
_LOCAL_COMMANDS: Final = frozenset("1sxmevilht?^")
"""Commands that manage or query the local node, and do not change any contact."""
_NODE: Final = re.compile(r"(\d{1,20})|(\d{1,10})\.(\d{1,10})")
_Link = tuple[str, str]


class MixedTimesError(TableError):
    """A plan has both dates and times that count from the start, and the start is not known."""


class ListedContact(NamedTuple):
    """A period [begin_ns, end_ns) in which the node `source` can send to the node `target`, and its line in a file."""

    line: int
    source: str
    target: str
    begin_ns: int
    end_ns: int
    delay_ns: int
    ns_per_byte: float


def parse_ion_plan(
    file: Path, text: str, start_ns: int | None = None
) -> tuple[list[str], list[ListedContact], bool, tuple[str, ...]]:
    """Parse a contact plan in the format of NASA's ION software. Raises TableError for a malformed command.

    Returns (ascending node names, contacts, whether times count from 1970, warnings). With `start_ns`, which stands for
    the time at which ION reads the plan, all times count from 1970.
    """
    plan = _IonPlan(file, start_ns)
    for line, words in _commands(text):
        plan.execute(line, words)
    contacts = list(plan.contacts_with_delays())
    warnings = tuple(warning_on_lines(file, lines, note) for note, lines in plan.notes.items())
    if start_ns is not None:
        warnings += (f"{file}: has dates too, so relative times count from start = {format_timestamp(start_ns)}",)
    return sorted(plan.numbers, key=plan.numbers.__getitem__), contacts, bool(plan.absolute), warnings


def _commands(text: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the line and the words of each command for ionadmin, up to the `q` with which that program quits."""
    in_other_section = False
    for line, written in enumerate(text.split("\n"), start=1):
        words = written.split()
        if words[:2] in (["##", "begin"], ["##", "end"]):  # ionstart reads the commands of several programs
            in_other_section = words[1] == "begin" and words[2:3] != ["ionadmin"]
        elif not in_other_section and (words := written.partition("#")[0].split() if "#" in written else words):
            if words[0] in ("q", "quit"):
                return
            yield line, words


class _IonPlan:
    """Builds a list of contacts from a file for ION, NASA's delay-tolerant networking software, one command
    at a time."""

    def __init__(self, file: Path, start_ns: int | None) -> None:
        self.numbers: dict[str, int] = {}
        """The 64-bit number of each node, by its name: its first spelling, without leading zeros."""
        self._names: dict[str | int, str] = {}
        """The name of each node, by its spellings and by its number."""
        self.absolute: bool | None = None
        self.notes: dict[str, list[int]] = {}
        """The lines to which each warning applies."""
        self._file, self._line = file, 0
        self._start_ns = start_ns
        self._reference_ns: int | None = None
        """The date that "@" has set, if any. Relative times count from `_offset_ns` after it, or after the start."""
        self._offset_ns = 0
        self._entries: dict[str, dict[_Link, list[ListedContact]]] = {"contact": {}, "range": {}}

    def execute(self, line: int, words: Sequence[str]) -> None:
        """Apply the command on one line to the plan. Raises TableError if the command is malformed."""
        self._line, syntax = line, _SYNTAX.get((words[0], words[1])) if len(words) > 1 else None
        if words[0] == "@" and len(words) == 2:
            self._set_reference(words[1])
        elif syntax is None:
            if words[0] not in _LOCAL_COMMANDS:
                self._note("this line is not a command of a contact plan, and is not read")
        elif not syntax.count(" ") - ("[" in syntax) <= len(words) - 3 <= syntax.count(" "):
            raise TableError(self._file, line, f'must have the form "{words[0]} {words[1]} {syntax}"')
        elif words[0] == "a":
            self._add(*words[1:])
        else:
            self._revise(*words)

    def _set_reference(self, word: str) -> None:
        if word == "0":  # the current time
            self._reference_ns, self._offset_ns = None, 0
        elif word[0] == "+":
            self._parse_time(word)
            self._offset_ns += round(float(word) * 1e9)
        else:
            self._reference_ns, self._offset_ns = self._parse_time(word)[0], 0

    def _add(
        self, kind: str, start: str, stop: str, source: str, target: str, value: str, confidence: str = "1"
    ) -> None:
        link = self._node(source), self._node(target)
        if start == "-1" or (source == target and start == stop):  # registers a node; ION's briefings use the second
            return
        if kind == "contact" and "0" in (start, stop):
            self._note("a hypothetical contact has no time, and is not used")
            return
        begin_ns, end_ns = self._time_ns(start), self._time_ns(stop)
        if end_ns <= begin_ns:
            date = f", which is {format_timestamp(begin_ns)}" if self.absolute and start[0] == "+" else ""
            raise self._refusal("stop time", stop, f'later than the start time, "{start}"{date}')
        if kind == "contact":
            entry = ListedContact(self._line, *link, begin_ns, end_ns, 0, self._ns_per_byte(value, confidence))
        elif 0 <= (range_s := _number(value)) < MAX_TIME_S:
            entry = ListedContact(self._line, *link, begin_ns, end_ns, round(range_s * 1e9), 0.0)
        else:
            raise self._refusal("range", value, "a number of light seconds, 0 or more")
        self._entries[kind].setdefault(link, []).append(entry)

    def _revise(self, verb: str, kind: str, start: str, source: str, target: str, *values: str) -> None:
        """Apply an ION command that deletes entries of the link from `source` to `target`, or changes their rate.

        `start` selects the entries by their start time, and "*" selects all.
        """
        if start in ("-1", "0"):  # a registration or a hypothetical contact
            return
        entries = self._entries[kind].setdefault((self._node(source), self._node(target)), [])
        begin_ns = None if start == "*" else self._time_ns(start)
        named = [index for index, each in enumerate(entries) if begin_ns in (None, each.begin_ns)]
        if not named:
            self._note(f"no {kind} begins at that time, so the command has no effect")
        for index in reversed(named):
            if verb == "d":
                del entries[index]
            else:
                entries[index] = entries[index]._replace(ns_per_byte=self._ns_per_byte(*values))

    def contacts_with_delays(self) -> Iterator[ListedContact]:
        """Yield each contact (a period in which a link exists) with the delay from ION's matching "range" command.

        A contact is split where its delay changes. Where the ranges of its link leave a gap, it is not used, as in ION.
        """
        ranges = self._entries["range"]
        for same in ranges.values():
            check_overlaps(self._file, same, lambda _: 0, lambda each: f"range from {each.source} to {each.target}")
            same.sort(key=lambda each: each.begin_ns)
        for (source, target), contacts in self._entries["contact"].items():
            # A range from the lower to the higher node number also holds in reverse, unless that has its own.
            implied = ranges.get((target, source), []) if self.numbers[target] < self.numbers[source] else []
            own = ranges.get((source, target), [])
            for contact in contacts if source != target else ():
                if not (own or implied):
                    self._note('the contact has no "a range", so its delay is 0; ION would not use it', contact.line)
                    yield contact
                    continue
                during = _overlapping(own or implied, contact)
                if during and during[0].begin_ns <= contact.begin_ns and contact.end_ns <= during[0].end_ns:
                    yield ListedContact(*contact[:5], during[0].delay_ns, contact.ns_per_byte)  # a shortcut
                    continue
                parts = _covered_parts(contact, own, implied)
                if sum(each.end_ns - each.begin_ns for each in parts) < contact.end_ns - contact.begin_ns:
                    self._note('the contact is used only while an "a range" covers it, as in ION', contact.line)
                yield from parts

    def _node(self, word: str) -> str:
        if word not in self._names:
            found = _NODE.fullmatch(word)
            if found is None or (found[2] and max(int(found[2]), int(found[3])) >= 2**32):
                raise self._refusal("node", word, "a node number, such as 5, or ALLOCATOR.NODE, such as 1.5")
            allocator, node = int(found[2] or 0), int(found[1] or found[3])
            number = (allocator << 32) + node
            name = self._names.setdefault(number, f"{allocator}.{node}" if allocator else str(node))
            self._names[word], self.numbers[name] = name, number
        return self._names[word]

    def _ns_per_byte(self, rate: str, confidence: str = "1") -> float:
        if not (bytes_per_s := _number(rate)) >= LOWEST_BYTES_PER_S:
            raise self._refusal("rate", rate, "a number of bytes per second, more than 0")
        if not 0 < (probability := _number(confidence)) <= 1:
            raise self._refusal("confidence", confidence, "more than 0 and at most 1")
        if probability < 1:
            self._note("the confidence is not used: every contact takes place")
        return SECOND_NS / bytes_per_s

    def _time_ns(self, word: str) -> int:
        time_ns, absolute = self._parse_time(word)
        if self.absolute not in (None, absolute):
            raise MixedTimesError(self._file, self._line, "mixes dates with relative times; set the scenario's start")
        self.absolute = absolute
        return time_ns

    def _parse_time(self, word: str) -> tuple[int, bool]:
        """Parse an ION time such as "+60" or "2026/03/20-00:04:13" into (time in ns, whether it counts from 1970)."""
        try:
            if word[0] == "+":
                origin_ns = self._start_ns if self._reference_ns is None else self._reference_ns
                time_ns, absolute = (origin_ns or 0) + self._offset_ns + round(float(word) * 1e9), origin_ns is not None
            else:
                time_ns, absolute = parse_timestamp_ns(word), True
        except ValueError, OverflowError:
            time_ns, absolute = -1, False
        if not 0 <= time_ns < LAST_UNIX_S * SECOND_NS:
            raise self._refusal("time", word, "+SECONDS or yyyy/mm/dd-hh:mm:ss")
        return time_ns, absolute

    def _note(self, text: str, line: int | None = None) -> None:
        self.notes.setdefault(text, []).append(line or self._line)

    def _refusal(self, name: str, word: str, wanted: str) -> TableError:
        return TableError(self._file, self._line, f'{name} "{word}" must be {wanted}')


def _number(word: str) -> float:
    try:
        return float(word)
    except ValueError:
        return math.nan


def _covered_parts(
    contact: ListedContact, own: Sequence[ListedContact], implied: Sequence[ListedContact]
) -> list[ListedContact]:
    """Return the parts of `contact` that a range covers, each with its delay. Its `own` ranges have priority."""
    own, implied = _overlapping(own, contact), _overlapping(implied, contact)
    ends = {time_ns for each in (*own, *implied) for time_ns in (each.begin_ns, each.end_ns)}
    inner = sorted(time_ns for time_ns in ends if contact.begin_ns < time_ns < contact.end_ns)
    parts: list[ListedContact] = []
    for begin_ns, end_ns in pairwise((contact.begin_ns, *inner, contact.end_ns)):
        part = contact._replace(begin_ns=begin_ns, end_ns=end_ns)
        for covering in _overlapping(own, part) or _overlapping(implied, part):
            if parts and (parts[-1].end_ns, parts[-1].delay_ns) == (begin_ns, covering.delay_ns):
                parts[-1] = parts[-1]._replace(end_ns=end_ns)
            else:
                parts.append(part._replace(delay_ns=covering.delay_ns))
    return parts


def _overlapping(ranges: Sequence[ListedContact], contact: ListedContact) -> Sequence[ListedContact]:
    """Return those of the sorted, disjoint `ranges` that overlap `contact` in time."""
    first = last = bisect_right(ranges, contact.begin_ns, key=lambda each: each.end_ns)
    while last < len(ranges) and ranges[last].begin_ns < contact.end_ns:
        last += 1
    return ranges[first:last]
