"""Validates the manual's configurations, and each setting and variable of its reference."""

import json
import re
import shutil

from .harness import WORK, expect, expect_none, program, run, unused_address, write
from .manual import blocks, page, rows, sections, user_pages

FILES = WORK / "etc"  # in place of the directories that the examples name
ENCODINGS = ("utf-8", "utf-8-sig", "utf-16")
AZURE = {
    "AZURE_CLIENT_ID": "a",
    "AZURE_TENANT_ID": "b",
    "AZURE_FEDERATED_TOKEN_FILE": str(FILES / "token"),
    "AZURE_AUTHORITY_HOST": "https://login.example.com/",
}
# Where the keys of a section of the reference belong. Each other section is about the policy that its title names.
KEY_PREFIXES = {"The file": "", "An audit sink": "", "A cluster": "audit.sinks[]."}


def check() -> None:
    write_named_files()
    check_examples()
    check_encodings()

    reference = sections("docs/reference/configuration.md")
    for title, table in reference.items():
        with program(f"settings: {len(rows(table))} keys and their choices, in {title}"):
            expect_none(lost_settings(title, table))
    with program("settings: the variables"):
        expect_none(lost_variables(reference["The file"]))


def write_named_files() -> None:
    for name in ("password", "token"):
        write(f"etc/{name}", "secret\n")
    write("etc/rules.yaml", "rules: []\n")
    write("etc/client.properties", "bootstrap.servers=localhost:9092\n")
    run("openssl genpkey -algorithm ed25519 -out audit.key", cwd=FILES)
    run(
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.crt -subj /CN=gate -days 365 "
        "-addext subjectAltName=DNS:gate.example.com,DNS:*.kafka.example.com",
        cwd=FILES,
    )
    for name in ("ca.crt", "ca.pem"):
        shutil.copy(FILES / "tls.crt", FILES / name)


def examples_in(name: str) -> list[tuple[str, str]]:
    """Returns each example of a page, with the flag of validate that takes it."""
    examples = []
    for block in blocks(name, "yaml"):
        if block.startswith(" "):
            settings = block.removeprefix("    config:\n")
            examples.append(("-c", "policies:\n  - name: dlq\n    builtin: dlq\n    config:\n" + settings))
        elif re.match("(listen|upstream|kafka_client|policies|audit):", block) and "deadLetters" not in block:
            examples.append(("-c", block))
        elif block.startswith("rules:") and "chaos" not in name:
            examples.append(("--rules", block))
    for block in blocks(name, "properties"):
        if "password=" in block:
            examples.append(("--command-config", re.sub(r"ssl\.truststore.*", "", block)))
    return examples


def check_examples() -> None:
    for name in user_pages():
        examples = examples_in(name)
        if not examples:
            continue
        with program(f"configuration: {len(examples)} of {name}"):
            for flag, text in examples:
                text = re.sub("/etc/ackproxy|/var/l(og|ib)/ackproxy|/secrets/identity", str(FILES), text)
                run("ackproxy", "validate", flag, write("etc/example", text), cwd=FILES, env=AZURE)


def check_encodings() -> None:
    with program("configuration: config.example.yaml, also with a BOM, CRLF and in UTF-16"):
        for encoding in ENCODINGS:
            (FILES / "example").write_bytes(page("config.example.yaml").replace("\n", "\r\n").encode(encoding))
            run("ackproxy validate -c example", cwd=FILES)

    with program("configuration: pause edits a rules file in each of these forms"):
        rules, no_proxy = FILES / "saved.yaml", unused_address()
        for encoding in ENCODINGS:
            rules.write_bytes("# mine\r\nrules: []\r\n".encode(encoding))
            run(f"ackproxy pause billing --rules saved.yaml --admin {no_proxy}", cwd=FILES)
            run("ackproxy validate --rules saved.yaml", cwd=FILES)
            expect(b"billing" in rules.read_bytes().replace(b"\0", b""), f"no pause in {encoding}")


def nest(key: str, value: object) -> object:
    """Returns the configuration that has a value at a key such as audit.sinks[].type."""
    for name in reversed(key.split(".")):
        value = {name.removesuffix("[]"): [value]} if name.endswith("[]") else {name: value}
    return value


def problems(config: object) -> list[dict[str, str]]:
    file = write("keys.yaml", json.dumps(config))
    done = run("ackproxy", "validate", "-o", "json", "-c", file, codes=None)
    return list(json.loads(done.stdout)["problems"])


def lost_settings(title: str, table: str) -> list[str]:
    """Returns the keys and choices that get the same complaint as made-up ones do, whatever its wording."""

    def complaints(key: str, value: str) -> set[str]:
        config = nest(KEY_PREFIXES.get(title, "") + key, value)
        if title not in KEY_PREFIXES:
            config = {"policies": [{"name": "p", "builtin": title.split("`")[3], "config": config}]}
        return {problem["problem"].replace(value, "") for problem in problems(config)}

    unknown_key = complaints("made_up_key", "made-up")
    expect(unknown_key, "a made-up key is accepted")
    lost = []
    for key, default, choices, _ in rows(table):
        if default.startswith("["):
            key += "[]"
        unknown_choice = complaints(key, "made-up")
        if unknown_choice & unknown_key:
            lost.append(f"{key} is gone")
        elif ", " in choices:
            lost += [f"{key}: {c} is gone" for c in choices.split(", ") if unknown_choice <= complaints(key, c)]
    return lost


def lost_variables(table: str) -> list[str]:
    """Returns the variables that only the release knows. The reference does not say which keys have none."""
    keys = [row[0] for row in rows(table) if "[" not in row[0]]
    made_up = "ACKPROXY_MADE_UP"
    env = dict.fromkeys([made_up, *("ACKPROXY_" + key.upper().replace(".", "_") for key in keys)], "1")

    def unknown_variables(binary: str) -> set[str]:
        done = run(binary, "validate", "-c", write("keys.yaml", "{}"), codes=None, env=env)
        unknown = re.findall(r"(ACKPROXY_\w+): (?:no setting has|unknown variable)", done.stdout + done.stderr)
        expect(made_up in unknown, f"{binary} accepts a made-up variable:\n{done.stdout}{done.stderr}")
        return set(unknown)

    lost = unknown_variables("ackproxy") - unknown_variables("released-ackproxy")
    return [f"{variable} is gone" for variable in sorted(lost)]
