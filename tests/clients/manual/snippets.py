"""The client configurations in the manual and on the web UI's Connect card."""

import re
import textwrap

from tests.docs.readme import REPOSITORY

_ADDRESS = re.compile(r"(?:localhost|node\d?|db\d):8088")


def _page(name):
    """Return a page. A guide takes precedence over a reference page with the same name."""
    return min((REPOSITORY / "docs").glob(f"*/{name}.md")).read_text(encoding="utf-8")


def block(page, text, address=""):
    """Return the only code block of a page that contains ``text``, with ``address`` instead of the example's nodes."""
    blocks = re.findall(r"^ *```\w*\n(.*?)^ *```$", _page(page), re.MULTILINE | re.DOTALL)
    (found,) = [one for one in blocks if text in one]
    return _ADDRESS.sub(address or r"\g<0>", textwrap.dedent(found))


def row(page, section, client):
    """Return the code in each further cell of a client's row, in the table below a heading."""
    text = _page(page).partition(f"## {section}\n")[2]
    cells = re.search(rf"^\| {re.escape(client)}.*", text, re.MULTILINE)[0].split(" | ")[1:]
    return [[code.replace("\\|", "|") for code in re.findall("`([^`]+)`", cell)] for cell in cells]


def card(page, label):
    """Return a snippet of the Connect card, with the password of the manual's examples."""
    return page.until(f"document.querySelector('pre[aria-label=\"{label}\"]').innerText").replace("…", "secret") + "\n"
