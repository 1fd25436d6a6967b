"""The terms that report pages explain. Each use links to its definition and shows it as a tooltip."""

import re
from typing import Final, NamedTuple

from markupsafe import Markup, escape


class Term(NamedTuple):
    name: str
    pattern: str
    """A regular expression for the term's forms, matched as whole words in any letter case."""
    definition: str

    @property
    def anchor(self) -> str:
        return f"term-{self.name.lower().replace(' ', '-')}"


TERMS: Final = (
    Term("Chain quality", "chain quality", "The fraction of final blocks that honest replicas proposed."),
    Term("Digest", "digest", "A hash of all events of a run. The same scenario and seed give the same digest."),
    Term(
        "Finality",
        "final(?:ity)?",
        "A replica commits a block when it will never revert it. Finality is the time from the block's proposal until "
        "half of the replicas have committed it.",
    ),
    Term("Fork rate", "fork rate", "The fraction of heights at which more than one block was proposed."),
    Term("ISL", "ISLs?", "Inter-satellite link: a laser or radio link between two satellites."),
    Term(
        "Lower bound",
        "(?:lower|zero-load) bound",
        "The finality that the protocol would have if messages took only their routes' delays, including waits at "
        "busy lasers: no transmission time, no queues of its own, no CPU time.",
    ),
    Term("Missed signature", "missed signatures?", "A final block whose certificate lacks a validator's vote."),
    Term("Percentile", "p(?:50|90|99)", "p50 is the median. 90 % of the values are at most p90, and 99 % at most p99."),
    Term(
        "Propagation", "propagation to", "The time from a block's proposal until that many replicas have received it."
    ),
    Term("Quorum", "quorum", "The votes needed to decide: more than two thirds of all votes in most BFT protocols."),
    Term("Reorganisation", "reorganisation|reversed", "A replica replaces the last blocks of its chain with others."),
    Term("Replica", "replicas?", "A participant in consensus, on a satellite or on the ground."),
    Term(
        "Safety",
        "safety violation",
        "Honest replicas never commit conflicting blocks. A safe chain can still stall: progress is a separate matter.",
    ),
    Term(
        "Confirmation",
        "confirmation",
        "A client has its confirmation once f + 1 replicas have replied that they committed its transaction, where f is"
        " the number of Byzantine replicas that the protocol tolerates.",
    ),
    Term("Stale block", "stale", "A block that was proposed but did not become part of the final chain."),
    Term("Throughput", "throughput", "The transactions that become final per second (tx/s)."),
    Term("Transaction latency", "transaction latency", "The time from a transaction's submission until it is final."),
    Term("Transport", "transport", "The protocol that carries messages between replicas, such as TCP or QUIC."),
    Term("View change", "view changes?", "The replicas give up waiting for a leader and move on to the next one."),
    Term("Wrong vote", "wrong votes?", "A vote for another head than the main chain's newest block at that time."),
)
_PATTERN: Final = re.compile("|".join(rf"\b({term.pattern})\b" for term in TERMS), re.IGNORECASE)


class Glossary:
    """Turns technical terms in a page's text into links to their definitions, and records which terms were used."""

    def __init__(self) -> None:
        self._used: set[Term] = set()

    def link(self, text: str) -> Markup:
        """Escape `text` for HTML, and link the first use of each term in it."""
        linked: set[Term] = set()

        def link_term(match: re.Match[str]) -> str:
            term = TERMS[(match.lastindex or 1) - 1]
            if term in linked:
                return match[0]
            linked.add(term)
            return f'<a class="term" href="#{term.anchor}" title="{escape(term.definition)}">{match[0]}</a>'

        html = Markup(_PATTERN.sub(link_term, str(escape(text))))
        self._used |= linked
        return html

    def used_terms(self) -> list[Term]:
        """Return the terms that were linked so far, in alphabetical order."""
        return [term for term in TERMS if term in self._used]
