"""Sphinx's settings for the pages as a site: `make docs` builds it in `build/site`.

The repository is the source, so that links and pictures lead where they lead on GitHub. The manual's contents in
`docs/README.md` are the navigation.
"""

import json
import posixpath
import re
import shutil
import subprocess
import sys
from pathlib import Path
from textwrap import indent

from docutils import nodes
from sphinx.application import Sphinx

project = "Quorbit"
html_title = "Quorbit"
extensions = ["myst_parser"]
root_doc = "README"
source_suffix = {".md": "markdown", ".txt": "markdown", ".ipynb": "markdown"}
include_patterns = [
    "*.md",
    "docs/**.md",
    "benchmarks/*.md",
    "examples/etcd_raft/README.md",
    "examples/groups/README.md",
    "examples/*.ipynb",
    "tests/README.md",
    "tests/releases/README.md",
    "tests/consensus/interactions/*.txt",
]
exclude_patterns = [".*", "build", "quorbit", "runs", "studies"]
myst_heading_anchors = 3
# Without "D", which would turn an option's two hyphens into a dash.
smartquotes_action = "qe"
highlight_language = "text"
# Of commands and data there is nothing to highlight.
suppress_warnings = ["misc.highlighting_failure"]

html_theme = "furo"
html_static_path = ["site.css"]
html_css_files = ["site.css"]
html_show_copyright = False
html_show_sphinx = False
html_copy_source = False

CONTENTS = "docs/README"
PAGE = re.compile(r"\]\(([\w/.-]+)\.(?:md|ipynb)\)")
"""A link to a page, and to no section of one."""
SENTENCES = {"meaning", "sets", "because"}
"""The headings of the references' columns that hold sentences."""
MOST_COLUMNS = 4
"""On a phone, a table with more columns shows each row as a list. Its last columns would be out of sight."""
DEMO_LINK = '<p>See a result without installing anything: <a href="demo/report.html">the report of the demo</a>.</p>'


def navigation(contents: str) -> str:
    """The manual's contents as Sphinx's lists of pages, one for each part."""
    lists = [f"```{{toctree}}\n:hidden:\n\nContents <{CONTENTS}>\n```\n"]
    for part in contents.split("\n## ")[1:]:
        title, _, links = part.partition("\n")
        pages = "\n".join(posixpath.normpath(f"docs/{page}") for page in PAGE.findall(links))
        lists.append(f"```{{toctree}}\n:hidden:\n:caption: {title}\n\n{pages}\n```\n")
    return "\n".join(lists)


def script(text: str) -> str:
    """A script of what replicas say as Markdown: its comments are the text, and their first sentences the titles."""
    page: list[str] = []
    for scene in text.strip().split("\n\n"):
        lines = scene.splitlines()
        comment = " ".join(line.removeprefix("# ") for line in lines if line.startswith("# "))
        sentences = re.fullmatch(r"((?:\d+\. )?.*?)\.(?: (.*))?", comment)
        assert sentences is not None, "a scene begins with a sentence"
        page += [f"{'##' if page else '#'} {sentences[1]}", sentences[2] or ""]
        if said := "\n".join(line for line in lines if not line.startswith("# ")):
            page.append(f"```text\n{said}\n```")
    return "\n\n".join(page)


def cell_output(output: dict) -> str:
    """What a notebook's cell has shown, as a quotation or a picture. Text with a study's table is Markdown already."""
    if "text" not in output:
        return f"![The chart of the table above](data:image/png;base64,{output['data']['image/png']})"
    text = "".join(output["text"])
    return indent(text if "\n| --- |" in text else f"```text\n{text.rstrip()}\n```", "> ", lambda _: True)


def notebook(text: str, file: str) -> str:
    """A notebook as Markdown, with the outputs that are stored in it. Nothing is run.

    MyST-NB would do this too, but it installs some forty more packages, with a kernel and a debugger.
    """
    page: list[str] = []
    for cell in json.loads(text)["cells"]:
        source = "".join(cell["source"])
        language = "toml" if re.match(r"%%writefile \S+\.toml", source) else "python"
        if cell["cell_type"] == "markdown":
            page.append(source)
        elif written := re.fullmatch(r"%%writefile (\S+)\n(.*)", source, re.DOTALL):
            page.append(f"```{{code-block}} {language}\n:caption: {written[1]}\n\n{written[2]}\n```")
        else:
            page.append(f"```python\n{source}\n```")
        page += map(cell_output, cell.get("outputs", ()))
    return "\n\n".join([*page, f"To run it yourself, {{download}}`download the notebook <{file}>`."])


def complete(app: Sphinx, page: str, text: list[str]) -> None:
    """Add what GitHub has no use for: the demo and the navigation on the first page, and other files as Markdown."""
    if page == root_doc:
        contents = Path(app.srcdir, f"{CONTENTS}.md").read_text(encoding="utf-8")
        text[0] = text[0].replace("\n\n## ", f"\n\n{DEMO_LINK}\n\n## ", 1) + f"\n{navigation(contents)}"
    elif page.startswith("tests/consensus/interactions/"):
        text[0] = "---\norphan: true\n---\n" + script(text[0])
    elif (file := Path(app.env.doc2path(page))).suffix == ".ipynb":
        text[0] = notebook(text[0], file.name)


def mark_sentences(app: Sphinx, page: nodes.document) -> None:
    """Mark the sentences in the references' tables, so that phones give each a line of its own."""
    if not app.env.docname.startswith("docs/reference/"):
        return
    for table in page.findall(nodes.table):
        rows = [list(row.findall(nodes.entry)) for row in table.findall(nodes.row)]
        for column in zip(*rows, strict=True):
            if column[0].astext() in SENTENCES:
                table["classes"].append("has-sentences")
                for cell in column:
                    cell["classes"].append("sentence")


def label_wide_tables(_app: Sphinx, page: nodes.document) -> None:
    """Repeat a wide table's headings in its cells, for phones. The style sheet hides these labels elsewhere."""
    for table in page.findall(nodes.table):
        head, *rows = (list(row.findall(nodes.entry)) for row in table.findall(nodes.row))
        if len(head) <= MOST_COLUMNS or "has-sentences" in table["classes"]:
            continue
        table["classes"].append("stacked")
        for row in rows:
            for heading, cell in zip(head[1:], row[1:], strict=True):
                cell.insert(0, nodes.paragraph(text=heading.astext(), classes=["heading"]))


def mark_options(_app: Sphinx, page: nodes.document) -> None:
    """Mark options such as `--steps`, so that no line breaks after their hyphens."""
    for code in page.findall(nodes.literal):
        if re.fullmatch(r"--[\w-]+( \w+)?", code.astext()):
            code["classes"].append("option")


def make_first_page(app: Sphinx, exception: Exception | None) -> None:
    """Servers look for `index.html`."""
    if exception is None:
        shutil.copyfile(Path(app.outdir, f"{root_doc}.html"), Path(app.outdir, "index.html"))


def add_demo_report(app: Sphinx, exception: Exception | None) -> None:
    """Run `quorbit demo` and copy its report and runs into the site. Later builds reuse the runs."""
    if exception is None:
        command = [sys.executable, "-m", "quorbit", "demo"]
        subprocess.run(command, check=True, cwd=app.doctreedir, stdout=subprocess.DEVNULL)
        shutil.copytree(Path(app.doctreedir, "studies/demo"), Path(app.outdir, "demo"), dirs_exist_ok=True)


def setup(app: Sphinx) -> None:
    """Called by Sphinx."""
    app.connect("source-read", complete)
    app.connect("doctree-read", mark_sentences)
    app.connect("doctree-read", label_wide_tables)
    app.connect("doctree-read", mark_options)
    app.connect("build-finished", make_first_page)
    app.connect("build-finished", add_demo_report)
