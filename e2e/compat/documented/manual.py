"""Reads the files of the last release, to which the upgrade steps have been applied."""

import re

from .harness import WORK, Broken

RELEASE = WORK / "release"


def page(name: str) -> str:
    return (RELEASE / name).read_text()


def user_pages() -> list[str]:
    pages = [path for path in RELEASE.glob("docs/**/*.md") if path.name != "design.md"]
    return ["README.md", *sorted(str(path.relative_to(RELEASE)) for path in pages)]


def blocks(name: str, language: str) -> list[str]:
    """Returns the code blocks of a page that are in a language."""
    return [match[2] for match in re.finditer(rf"^( *)```{language}\n(.*?)^\1```", page(name), re.S | re.M)]


def sections(name: str) -> dict[str, str]:
    """Returns the text below each second-level heading."""
    return dict(part.split("\n", 1) for part in page(name).split("\n## ")[1:])


def rows(text: str) -> list[list[str]]:
    """Returns the cells of the table rows that begin with a name."""
    lines = [line for line in text.splitlines() if line.startswith("| `")]
    return [[cell.strip().strip("`") for cell in re.split(r"(?<!\\)\|", line)[1:-1]] for line in lines]


def find(pattern: str, text: str) -> re.Match[str]:
    """Returns the first match, which may span lines."""
    match = re.search(pattern, text, re.S | re.M)
    if not match:
        raise Broken(f"the manual has nothing like {pattern}")
    return match
