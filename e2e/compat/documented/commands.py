"""Tries each flag of the reference, and each command line of the manual. With -h, a command only parses its flags."""

import re

from .harness import expect_none, program, run
from .manual import blocks, find, rows, sections, user_pages

# A valid value for each placeholder that does not take "1".
VALUES = {
    "ADDR,ADDR": "127.0.0.1:1",
    "AGE\\|TIME": "1h",
    "BROKERS": "127.0.0.1:1",
    "DURATION": "1s",
    "FIRST-LAST": "20000-20099",
    "SIZE": "1GiB",
    "TIME": "1s",
    "kafka://HOST:PORT/TOPIC": "kafka://127.0.0.1:1/t",
    "text\\|json": "json",
}
LONG_FLAG = r"--[\w-]+"


def check() -> None:
    commands = commands_with_all_flags()
    with program(f"commands: all flags of {len(commands)} commands"):
        problems = []
        for command, flags in commands.items():
            done = run(*command.split(), *flags, "-h", codes=None)
            if done.returncode or command not in done.stdout:
                problems.append(f"{command}: {done.stderr.strip() or 'is gone'}")
        expect_none(problems)

    lines = command_lines()
    with program(f"commands: {len(lines)} command lines of the manual"):
        results = {line: run(f"{line} -h", codes=None) for line in lines}
        expect_none([f"{line}: {done.stderr.strip()}" for line, done in results.items() if done.returncode])


def commands_with_all_flags() -> dict[str, list[str]]:
    reference = sections("docs/reference/commands.md")
    common = {find(LONG_FLAG, row[0])[0]: row[0] for row in rows(reference.pop("Common flags"))}
    commands = {}
    for command, text in reference.items():
        usages = [row[0] for row in rows(text)]
        if shared := re.search(r"\(#common-flags\):(.*)", text):
            usages += [common[flag] for flag in re.findall(LONG_FLAG, shared[1])]
        commands[command] = [word for usage in usages for word in words_for(usage)]
    return commands


def words_for(usage: str) -> list[str]:
    """Returns the arguments that use both names of a flag such as "-c, --config FILE"."""
    short, long, placeholder = find(r"^(?:(-\w), )?(--\S+) ?(.*)", usage).groups()
    value = [VALUES.get(placeholder, "1")] if placeholder else []
    return [word for name in (short, long) if name for word in (name, *value)]


def command_lines() -> list[str]:
    lines = set()
    for name in user_pages():
        text = "".join(blocks(name, "sh") + blocks(name, "console")).replace("\\\n", "")
        for line in re.findall(r"(?:^ *|\$ |\| )(ackproxy [a-z].*)", text, re.M):
            before_shell_syntax = re.split(r" (?:\||>>?|--|#) ", line + " ")[0]
            lines.add(before_shell_syntax.strip())
    return sorted(lines)
