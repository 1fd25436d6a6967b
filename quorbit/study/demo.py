"""The study that `quorbit demo` runs: finality over fibre and in orbit, with different TCP settings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from quorbit.checks.caveats import NO_TRANSPORT
from quorbit.example_menu import STUDIES
from quorbit.study.findings import Findings
from quorbit.study.plan import Plan, plan_study
from quorbit.study.row import Row


def describe_finality(finality_ms: Mapping[tuple[str, str], float]) -> str:
    """Compare the demo's finality times in a sentence. A key is a pair such as ("In orbit", "Tuned TCP")."""
    default, tuned = finality_ms["In orbit", "Default TCP"], finality_ms["In orbit", "Tuned TCP"]
    fibre = finality_ms["Over fibre", "Tuned TCP"]
    return (
        f"In orbit, a block of 1 MB is final after {tuned:,.0f} ms over tuned TCP; default TCP takes"
        f" {default / tuned:.1f} times as long, and tuned TCP over fibre {fibre / tuned:.1f} times."
    )


class _DemoPlan(Plan):
    def analyse(self, rows: Sequence[Row], command: str = "") -> Findings:
        """Analyse the demo's runs, and replace the generic summary with a sentence written for the demo.

        The caveat of a missing transport is removed, because the demo includes an ideal network on purpose.
        """
        findings = super().analyse([_without_transport_caveat(row) for row in rows], command)
        committees, transports = self.design.factors
        finality_ms = {
            (committees.levels[committee].text, transports.levels[transport].text): mean
            for name, (committee, transport) in self.design.variants.items()
            if (mean := findings.points[name].mean) is not None
        }
        if len(finality_ms) < len(self.design.variants):
            return findings
        sentences = [describe_finality(finality_ms), findings.sentences[-1]]  # the last explains the intervals
        return msgspec.structs.replace(findings, sentences=sentences, verdict=" ".join(sentences))


def _without_transport_caveat(row: Row) -> Row:
    warnings = [each for each in row.warnings if each != NO_TRANSPORT.warning]
    return msgspec.structs.replace(
        row, warnings=warnings, caveats=[each for each in row.caveats if each != NO_TRANSPORT]
    )


def plan_demo() -> Plan:
    return _DemoPlan(**vars(plan_study(STUDIES / "demo.toml", {})))
