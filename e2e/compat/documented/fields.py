"""Looks for the JSON fields, metrics and labels of fields.txt in what the other checks have seen."""

from collections.abc import Iterator
from typing import Any

from .harness import expect_none, program
from .manual import page

Outputs = dict[str, list[Any]]  # decoded JSON, by the names in fields.txt


def check(outputs: Outputs) -> None:
    documented: dict[str, set[str]] = {}
    for line in page("user/fields.txt").splitlines():
        name, path = line.split(": ")
        documented.setdefault(name, set()).add(path)

    for name, wanted in documented.items():
        with program(f"fields: {len(wanted)} of {name}"):
            missing = wanted - set(paths(outputs.get(name)))
            expect_none([f"{path} is gone" for path in sorted(missing)])


def paths(value: object, prefix: str = "") -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from paths(item, prefix)
    elif isinstance(value, dict):
        for key, item in value.items():
            yield prefix + key
            yield from paths(item, f"{prefix}{key}.")
