"""A terminal shows what people wrote, and nothing of it is an order to rich or to the terminal."""

import io

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from rich.table import Table
from rich.text import Text

from quorbit.cli import main
from quorbit.commands.literal_console import LiteralConsole

TEXTS = st.text("ab[/]:=#\\$ \x1b", min_size=1, max_size=12) | st.sampled_from(
    ["[/b]", "[red]a[/]", ":rocket:", "\\[b]"]
)


@pytest.mark.validate
@given(TEXTS, TEXTS, TEXTS)
@example("[/b]", "[bold]a", ":rocket:")
def test_texts_are_printed_as_they_stand(title, header, cell):
    table = Table(title=title, box=None)
    table.add_column(header)
    table.add_row(cell)
    out = io.StringIO()
    console = LiteralConsole(out, 100)
    console.print(table)
    console.print(cell)
    console.print(Text(cell, "bold"))
    shown = "".join([title, header, cell, cell, cell]).replace("\x1b", "")
    assert "".join(out.getvalue().split()) == "".join(shown.split())


@pytest.mark.validate
def test_a_study_whose_variants_have_markup_in_their_names(tmp_path, monkeypatch: pytest.MonkeyPatch, capsys):
    monkeypatch.chdir(tmp_path)
    vary, brief = ["--vary", 'title="[/b]","b"'], ["--set", "duration_s=0.5", "--repeat", "1", "--workers", "1"]
    assert main(["sweep", "smoke", *vary, *brief]) == 0
    assert "[/b] " in capsys.readouterr().out
    assert main(["report", "studies/smoke"]) == 0
