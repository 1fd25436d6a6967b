"""The rows of the host groups in the summary and on the page, and those that an answer names."""

from copy import replace
from functools import cache
from io import StringIO

import pytest

from quorbit.commands.literal_console import LiteralConsole
from quorbit.measure.head_results import HeadMetrics, MainChain
from quorbit.measure.stale_shares import CommitteeShare
from quorbit.measure.statistics import proportion
from quorbit.report.answer.chain_sentences import describe_counted_losses, describe_estimated_losses
from quorbit.report.answer.compose import answer
from quorbit.report.answer.head_sentences import describe_heads
from quorbit.report.committee_table import committee_table, describe_missed_signatures
from quorbit.report.notebook import notebook_html
from quorbit.report.page.run_page import report_page
from quorbit.report.run_tables import cells, head
from quorbit.report.summary import render_summary
from tests.ideal import make_scenario
from tests.measure.test_signatures import run

sample = cache(lambda: run(wait_ms=70))


def share(power, stale=0, of=0, **more):
    return CommitteeShare(power_share=power, final_share=proportion(0, 0), stale_rate=proportion(stale, of), **more)


def heads(wrong, votes):
    still = dict.fromkeys(("reorganisations", "max_reorg_depth", "off_chain_share", "off_chain_depth"), 0)
    return HeadMetrics(votes=votes, wrong_vote_share=wrong / votes, commit_ms=None, **still)


def with_tables(tables, **consensus):
    return replace(sample(), consensus=replace(sample().consensus, by_committee=tables, **consensus))


def printed(result, width=120, **options):
    text = StringIO()
    LiteralConsole(text, width).print(render_summary(result, **options))
    return text.getvalue()


def test_each_table_has_a_row_with_what_applies():
    table = committee_table(sample().consensus)
    assert head(table) == ["Host group", "Stake", "Stale blocks", "Missed signatures"]
    assert cells(table) == [["near", "100 %", "0 of 10", "0 of 36"], ["far", "0.025 %", "–", "9 of 9 (70 to 100 %)"]]
    assert all("9 of 9" in printed(sample(), verbose=verbose) for verbose in (False, True))


def test_the_answer_names_a_table_that_clearly_misses_more_signatures():
    assert 'Host group "far" missed 9 of 9 signatures.' in answer(sample()).text
    close = {name: share(0.5, missed_signatures=proportion(count, 20)) for name, count in (("a", 1), ("b", 3))}
    assert "signatures" not in answer(with_tables(close)).text


IN_FRANKFURT = {"on": "terrestrial", "cities": {"Frankfurt": 1}, "count": 2}
IN_TWO_CITIES = IN_FRANKFURT | {"cities": {"Frankfurt": 9, "Tokyo": 1}}


@pytest.mark.parametrize(
    ("first", "second", "faults", "is_named"),
    [
        (IN_FRANKFURT | {"count": 5}, IN_FRANKFURT, [], False),
        (IN_FRANKFURT, IN_FRANKFURT | {"cities": {"Tokyo": 1}}, [], True),
        (IN_FRANKFURT, IN_FRANKFURT | {"compute": {"sign_us": 900}}, [], True),
        (IN_FRANKFURT, IN_FRANKFURT, [{"kind": "crash", "target": "replica/3"}], True),
        (IN_TWO_CITIES, IN_TWO_CITIES | {"count": 10}, [], True),
    ],
    ids=["equal", "another city", "another processor", "a fault", "two cities"],
)
def test_a_table_is_not_blamed_for_its_numbers(first, second, faults, is_named):
    scenario = make_scenario({"committee": [first, second | {"name": "b"}], "fault": faults})
    tables = {name: share(0.5, missed_signatures=proportion(count, 100)) for name, count in (("0", 12), ("b", 71))}
    assert any(describe_missed_signatures(with_tables(tables).consensus, scenario)) == is_named


@pytest.mark.parametrize("tables", [None, {"all": share(1.0, 1, 2)}], ids=["stored by 1.0.0", "one table"])
def test_without_several_tables_there_are_no_rows(tables):
    assert "Host group" not in printed(with_tables(tables), verbose=True)


def test_wrong_votes_are_counts_with_an_interval_over_slots():
    tables = {"most": share(0.98, heads=heads(128, 8192)), "mine": share(0.02, heads=heads(1, 176)), "idle": share(0.0)}
    assert cells(committee_table(with_tables(tables, stale_rate=proportion(1, 256)).consensus)) == [
        ["most", "98 %", "128 of 8,192 (0.6 to 3.9 %)"],
        ["mine", "2 %", "1 of 176 (0.1 to 3.1 %)"],
        ["idle", "0 %", "–"],
    ]


def test_of_many_tables_the_summary_keeps_those_that_lose():
    result = with_tables({f"t{number}": share(1 / 30, 3 * (number == 29), 15) for number in range(30)})
    assert [row[0] for row in cells(committee_table(result.consensus))] == [*(f"t{each}" for each in range(11)), "t29"]
    assert "--verbose shows all 30 host groups." in " ".join(printed(result).split())
    assert committee_table(result.consensus, verbose=True).row_count == 30


def test_a_narrow_terminal_cuts_off_no_name_and_no_count():
    text = printed(with_tables({"Q" * 90: share(0.5, 1234, 56789), "b": share(0.5, 0, 1)}), width=40)
    rows = text[text.rindex("Host") :]
    assert (rows.count("Q"), "1,234" in rows, "56,789" in rows, "…" in rows) == (90, True, True, False)


@pytest.mark.validate
def test_a_stored_name_stays_text(tmp_path):
    result = with_tables({"<img src=x>[/b]\x1b[2J": share(0.5, 1, 2), "b": share(0.5, 0, 1)})
    assert "<img src=x>[/b]" in printed(result)
    assert "\x1b" not in printed(result)
    for page in (report_page(result, tmp_path), notebook_html(result)):
        assert "&lt;img src=x&gt;" in page
        assert "<img src=x" not in page
    assert "Who loses" in report_page(result, tmp_path)


@pytest.mark.parametrize(
    ("tables", "named"),
    [
        ({"old": (0.5, 0, 20), "new": (0.5, 6, 30)}, ["new"]),
        ({"old": (0.5, 0, 20), "new": (0.5, 0, 30)}, ["new"]),
        ({"old": (0.4, 0, 20), "new": (0.6, 6, 30)}, ["new", "old"]),
        ({"old": (0.9, 1, 200), "new": (0.1, 0, 30)}, ["new"]),
        ({"old": (0.5, 0, 99), **dict.fromkeys("abc", (0.1, 0, 20)), "d": (0.2, 6, 30)}, ["d", "a", "b"]),
    ],
)
def test_the_answer_names_the_tables_that_lose_most(tables, named):
    shares = {name: share(*values) for name, values in tables.items()}
    counted = describe_counted_losses(with_tables(shares, mining_interval_ms=1000.0))
    assert [line.before.split('"')[1] for line in counted] == named
    for name, each in shares.items():
        shares[name] = replace(each, stale_rate=replace(proportion(0, 0), estimated=each.stale_rate.value))
    assert [line.before.split('"')[1] for line in describe_estimated_losses(with_tables(shares).consensus)] == named


def test_a_run_that_is_too_short_for_a_rate_says_what_was_lost():
    result = with_tables({"old": share(0.5, 0, 20), "new": share(0.5, 3, 15)}, mining_interval_ms=1000.0)
    (line,) = describe_counted_losses(result)
    assert '"new" loses: it lost 3 of its 15 blocks' in line.text


def test_a_table_with_right_votes_is_named_for_its_orphans():
    right = heads(0, 100)
    tables = {"old": share(0.5, 0, 20, heads=right), "new": share(0.5, 3, 15, heads=right)}
    result = with_tables(tables, heads=right, main_chain=MainChain(head="", height=32), stale_rate=proportion(3, 35))
    assert list(describe_heads(result))[1].startswith('In host group "new", 3 of 15 blocks were orphaned')
