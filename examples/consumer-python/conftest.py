"""Gives each test a broker and a proxy for faults. It needs ackproxy in the PATH. KAFKA_UPSTREAM names real brokers."""

import json
import os
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import Any

import pytest


@dataclass
class Ackproxy:
    bootstrap: str
    admin: str
    name: str  # of the topic and of the share group
    deadline: float
    armed: bool = False

    def call(self, path: str, body: dict[str, Any] | None = None) -> Any:
        with closing(HTTPConnection(self.admin, timeout=120)) as http:
            if body is None:
                http.request("GET", path)
            else:
                http.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
            answer = http.getresponse()
            text = answer.read().decode()
        if answer.status >= 300:
            pytest.fail(text)
        self.armed |= path == "/chaos" and body is not None
        return json.loads(text or "{}")

    def fail_next_acknowledgement(self, error: str, phase: str = "request") -> None:
        """With the phase "response", the broker applies the acknowledgement although the consumer gets the error."""
        armed = self.call("/chaos", {"error": error, "phase": phase, "times": 1})
        assert "warnings" not in armed, armed["warnings"]

    def accepted(self, offset: int) -> bool:
        """Tells whether the broker has applied an Accept. It fails once the test has run for two minutes."""
        state = self.call(f"/explain?group={self.name}&topic={self.name}&partition=0&offset={offset}").get("state")
        assert time.monotonic() < self.deadline, f"the time is over, and the record is {state or 'not delivered'}"
        return bool(state == "accepted")


@contextmanager
def serve(*flags: str) -> Iterator[Ackproxy]:
    """Runs a broker and a proxy. The flags are for "ackproxy chaos serve"."""
    name = f"test-{uuid.uuid4()}"
    command = ["ackproxy", "chaos", "serve", "--until-stdin-closes", "--topic", name, "--group", name]
    command += ["--upstream", os.environ.get("KAFKA_UPSTREAM", ""), *flags]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        line = process.stdout and process.stdout.readline()
        assert line, "ackproxy has not started: see its standard error"
        ready = json.loads(line)
        yield Ackproxy(ready["bootstrap"], ready["admin"], name, time.monotonic() + 120)


@pytest.fixture(scope="session")
def session_ackproxy() -> Iterator[Ackproxy]:
    """For a fixture that outlives a test, such as a running application. Its tests then get this one as ackproxy."""
    with serve() as proxy:
        yield proxy


@pytest.fixture
def ackproxy(request: pytest.FixtureRequest) -> Iterator[Ackproxy]:
    shared = "session_ackproxy" in request.fixturenames
    with nullcontext(request.getfixturevalue("session_ackproxy")) if shared else serve() as proxy:
        proxy.deadline = time.monotonic() + 120
        proxy.armed = False
        yield proxy
        proxy.call("/chaos/off", {})
        assert proxy.armed or not shared, "nothing is armed in this test"  # the proxy would report an earlier fault
        proxy.call("/chaos/struck?scenario=latest")  # a test in which no fault has struck must not pass
