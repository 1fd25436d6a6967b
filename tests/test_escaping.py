"""Text in the formats that we write ourselves, read back by others: whatever signs a name has, it stays that name."""

import csv
import io
import re
import shlex

import networkx as nx
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from markdown_it import MarkdownIt
from pylatexenc.latex2text import LatexNodes2Text
from pylatexenc.latexwalker import LatexWalker

from quorbit.escaping import command_line, czml_reference, gml_string, latex_table, markdown_table, write_csv

SIGNS = "ab1 _*~`|&;#$%^{}[]()<>/\\\"'=+-@:!.é東±–\n\t"
"""Those that mean something somewhere, and a few that do not."""
TEXTS = st.text(SIGNS, min_size=1, max_size=12) | st.text(
    st.characters(exclude_categories=["Cc", "Cs", "Zl", "Zp", "Zs"]), min_size=1, max_size=6
)
ACCENTS = {ord("ˆ"): "^", ord("˜"): "~", ord("`"): "ˋ"}
"""What pylatexenc takes these signs for, and one that it drops."""
TABLES = st.integers(1, 3).flatmap(
    lambda width: st.lists(st.lists(TEXTS, min_size=width, max_size=width), min_size=2, max_size=3)
)


def in_one_line(text):
    """A text as people see it in a cell: there, line breaks and several spaces are one."""
    return " ".join(text.translate(ACCENTS).split())


# Markdown


def cells_of_markdown(text):
    """The cells of a table by the rules of GitHub; whatever is no plain text there is a mistake."""
    tokens = MarkdownIt("commonmark").enable(["table", "strikethrough"]).parse(text)
    assert [token.type for token in tokens[:3]] == ["table_open", "thead_open", "tr_open"]
    rows = []
    for token in tokens:
        if token.type == "tr_open":
            rows.append([])
        elif token.type == "inline":
            assert {child.type for child in token.children} <= {"text", "text_special"}
            rows[-1].append(in_one_line("".join(child.content for child in token.children)))
    return rows


@pytest.mark.validate
@given(TABLES)
@example([["_a_", "*b*"], ["`c`", "~~d~~"], ["[e](f)", "<g> &amp; \\|"]])
def test_markdown(table):
    header, *rows = table
    assert cells_of_markdown(markdown_table(header, rows)) == [[*map(in_one_line, row)] for row in table]


def test_ordinary_names_are_plain_markdown():
    names = ["hotstuff block_interval_ms 100", 'select ["a","b"]', "link/A~B", "5 * 3", "AT&T", "<0.0005", "105 ± 14"]
    assert markdown_table(["", "a"], [[name, "1"] for name in names]) == "".join(
        ["|  | a |\n| --- | --: |\n", *(f"| {name} | 1 |\n" for name in names)]
    )


# LaTeX


def cells_of_latex(text):
    """The cells of a table as LaTeX would set them."""
    assert not re.search(r"(\\\\|rule)\s*[*\[]", text), "these would belong to the command before them"
    begin, end = text.index(r"\toprule") + 8, text.index(r"\bottomrule")
    nodes, _, _ = LatexWalker(text[begin:end].replace("\\midrule\n", "")).get_latex_nodes()
    rows, cell = [[]], []
    for node in nodes:
        ends = getattr(node, "specials_chars", "") == "&" or getattr(node, "macroname", "") == "\\"
        if not ends:
            cell.append(node)
            continue
        rows[-1].append(in_one_line(LatexNodes2Text().nodelist_to_text(cell)))
        cell = []
        if getattr(node, "macroname", "") == "\\":
            rows.append([])
    return rows[:-1]


@pytest.mark.validate
@given(TABLES)
@example([["[a]", "*b*"], ["*c", "--d---"], ["\\e{f}", "`g'"]])
def test_latex(table):
    header, *rows = table
    assert cells_of_latex(latex_table(header, rows)) == [[*map(in_one_line, row)] for row in table]


# CSV


@given(TABLES)
@example([["=1+1", "-a"], ["-5", "+1e3"], ["\ta", "@b"]])
def test_csv(table):
    """No cell begins as a formula does, unless it is a number."""
    text = io.StringIO(newline="")
    write_csv(text, table)
    text.seek(0)
    for row, written in zip(csv.reader(text), table, strict=True):
        for cell, original in zip(row, written, strict=True):
            assert cell.removeprefix("'" if cell != original else "") == original
            if cell[0] in "=+-@\t\r":
                float(cell)


def test_numbers_stay_numbers_in_csv():
    text = io.StringIO()
    write_csv(text, [[-1.5, -2, "-3", "-3 ms", None, "pbft"]], line_end="\n")
    assert text.getvalue() == "-1.5,-2,-3,'-3 ms,,pbft\n"


# Others


@given(TEXTS)
def test_gml(text):
    graph = f"graph [\n  node [\n    id 0\n    label {gml_string(text)}\n  ]\n]"
    # networkx reads the strings "[]" and "()" as an empty list and tuple, however they are escaped.
    assert str(nx.parse_gml(graph.encode("ascii").decode(), label="id").nodes[0]["label"]) == text


@given(TEXTS)
def test_czml_references(identity):
    """Read as Cesium does: a sign after a backslash is a sign, and the first other # ends the identity."""
    found = re.fullmatch(r"((?:\\.|[^\\#])*)#position", czml_reference(identity, "position"), re.DOTALL)
    assert found is not None
    assert re.sub(r"\\(.)", r"\1", found[1], flags=re.DOTALL) == identity


@given(st.lists(TEXTS))
def test_commands(words):
    assert shlex.split(command_line(*words)) == words


def test_windows_has_its_own_quotes(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("os.name", "nt")
    assert command_line("quorbit", "run", r"runs\a\scenario.toml") == r"quorbit run runs\a\scenario.toml"
    assert command_line("quorbit", "run", r"my runs\a") == r'quorbit run "my runs\a"'
