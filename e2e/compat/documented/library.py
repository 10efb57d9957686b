"""Compiles and runs the Go examples in a module of their own."""

import re
import shutil

from .harness import BIN, CHECKOUT, WORK, program, run, write
from .manual import RELEASE, blocks, find, page

MODULE = WORK / "user"


def go(*arguments: str) -> None:
    run("go", *arguments, cwd=MODULE, timeout=None)


def build(*packages: str) -> None:
    """Puts programs of the user's module into the PATH."""
    go("build", "-o", f"{BIN}/", *packages)


def create_module() -> None:
    shutil.copytree(RELEASE / "user", MODULE)
    go("mod", "init", "example.com/user")
    # A workspace finds the checkout's packages in the build cache. With a replace directive, Go compiles them again.
    go("work", "init", ".", str(CHECKOUT))

    for name in ("plugin-go", "plugin-lapses", "plugin-webhook", "consumer-go"):
        shutil.copytree(RELEASE / "examples" / name, MODULE / name)
    write("user/plugin-webhook/main.go", blocks("docs/policies.md", "go")[0])
    for name in ("audit", "dlq", "endpoints"):
        write(f"user/standalone/{name}/main.go", page(f"plugins/{name}/main.go"))

    # This example shares its file with tests of internals.
    acks = 'package policy_test\nimport ("fmt"; "math"; "github.com/ackproxy/ackproxy/policy")\n'
    acks += find(r"^func Example.*?^}\n", page("policy/acks_test.go"))[0]
    examples = {
        "acks": acks,
        "codec": page("codec/example_test.go"),
        "event": page("policy/audit/event/example_test.go"),
        "library": page("proxy/example_test.go"),
        "sdk": page("plugins/sdk/example_test.go"),
    }
    for package, text in examples.items():
        write(f"user/{package}/example_test.go", re.sub(r"^package \w+", f"package {package}_test", text, count=1))

    build("./broker", "./client", "./consumer-go")


def check() -> None:
    for package in ("library", "codec", "event", "acks", "sdk", "plugin-go", "plugin-lapses", "plugin-webhook"):
        with program(f"Go: {package}"):
            go("test", "-vet=off", "-count=1", f"./{package}")
    with program("Go: the standalone audit, dlq and endpoints compile"):
        go("build", "./standalone/...")
