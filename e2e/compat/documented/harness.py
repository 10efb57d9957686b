"""Runs commands in the directory that the Go test has prepared, and reports results."""

import contextlib
import itertools
import json
import os
import shlex
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

WORK = Path.cwd()
BIN = WORK / "bin"  # has helm, the checkout's ackproxy, and released-ackproxy
CHECKOUT = Path(os.environ["COMPAT_CHECKOUT"])
PATIENCE_SECONDS = 180

ENV = dict(os.environ) | {
    "PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}",
    "CGO_ENABLED": "0",
    "NO_PROXY": "127.0.0.1",
    "no_proxy": "127.0.0.1",
    # The examples name clusters and clouds, and nothing may contact them.
    "KUBECONFIG": os.devnull,
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_ACCESS_KEY_ID": "unused",
    "AWS_SECRET_ACCESS_KEY": "unused",
}

_reserved_ports = itertools.count(int(os.environ["COMPAT_FIRST_PORT"]))


class Broken(Exception):
    """A documented program does not do what the manual says."""


@dataclass
class Result:
    name: str
    problem: str = ""


@contextlib.contextmanager
def program(name: str) -> Iterator[Result]:
    """Reports the block as one program, which holds unless it raises."""
    result = Result(name)
    try:
        yield result
    except Exception as error:
        result.problem = str(error) if isinstance(error, Broken) else repr(error)
    print(json.dumps(vars(result)), flush=True)


def expect(condition: object, problem: str) -> None:
    if not condition:
        raise Broken(problem)


def expect_none(problems: list[str]) -> None:
    expect(not problems, "\n".join(problems))


def run(
    *command: str | Path,
    cwd: Path = WORK,
    codes: Collection[int] | None = (0,),
    stdin: str = "",
    env: dict[str, str] | None = None,
    timeout: float | None = PATIENCE_SECONDS,
) -> subprocess.CompletedProcess[str]:
    """Runs a command line, or a list of words. It must exit with one of the codes, unless they are None."""
    words = shlex.split(str(command[0])) if len(command) == 1 else [str(word) for word in command]
    done = subprocess.run(
        words, cwd=cwd, env=ENV | (env or {}), input=stdin, text=True, capture_output=True, timeout=timeout
    )
    if codes is not None and done.returncode not in codes:
        raise Broken(f"{shlex.join(words)}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done


@contextlib.contextmanager
def running(command: str, cwd: Path = WORK, env: dict[str, str] | None = None) -> Iterator[IO[str]]:
    """Runs a server during the block, and yields its standard output. The Go test shows its log after a failure."""
    with subprocess.Popen(
        shlex.split(command),
        cwd=cwd,
        env=ENV | (env or {}),
        text=True,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=sys.stderr,
    ) as process:
        assert process.stdout
        try:
            yield process.stdout
        finally:
            process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(15)
            process.kill()


def eventually(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(Broken, OSError, ValueError):
            if condition():
                return
        time.sleep(0.2)
    expect(condition(), f"waited in vain for {what}")


def write(name: str, content: str) -> Path:
    path = WORK / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content)
    return path


def json_lines(text: str) -> list[Any]:
    return [json.loads(line) for line in text.splitlines()]


def fetch(address: str, path: str, body: str = "") -> str:
    """Sends a GET, or a POST if there is a body."""
    request = urllib.request.Request(
        f"http://{address}{path}", body.encode() or None, {"Content-Type": "application/json"}
    )
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(request, timeout=PATIENCE_SECONDS) as response:
        return bytes(response.read()).decode()


def unused_address() -> str:
    """Returns the next of the addresses that the Go test has reserved."""
    return f"127.0.0.1:{next(_reserved_ports)}"
