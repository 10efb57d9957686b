"""Follows the README, docs/dead-letters.md and docs/fleet.md, and keeps what each command prints as JSON."""

import contextlib
import json
import re
from typing import Any

from .fields import Outputs
from .harness import WORK, eventually, expect, fetch, json_lines, program, run, running, unused_address
from .manual import page

HOME = WORK / "tour"


def check(outputs: Outputs) -> None:
    HOME.mkdir()
    with running("broker") as broker, contextlib.ExitStack() as servers:
        tour = Tour(broker.readline().strip(), outputs)
        with program("tour: init, validate and run, with variables") as start:
            tour.start_proxy(servers)
        if start.problem:
            return

        with program("tour: a rule retries a Reject, and the last one gets a dead letter"):
            tour.retry()
        with program("tour: dlq inspect, show and redrive"):
            tour.redrive()
        with program("tour: pause, status and resume"):
            tour.pause()
        with program("tour: a crash, report, tail and audit verify"):
            tour.investigate()
        with program("tour: the audit topic and the web UI of a fleet"):
            tour.watch_fleet()


def await_metric(address: str, metric: str) -> None:
    series = re.compile(rf"^{metric}[{{ ]", re.M)
    eventually(f"the metric {metric}", lambda: series.search(fetch(address, "/metrics")))


class Tour:
    """Each step builds on the records of the steps before it."""

    def __init__(self, kafka: str, outputs: Outputs) -> None:
        self.kafka = kafka
        self.outputs = outputs
        self.listen = unused_address()
        self.admin = unused_address()

    def ackproxy(self, output_name: str, command: str) -> list[Any]:
        """Runs a command with -o json, and keeps its output for the check of the fields."""
        printed = json_lines(run(f"ackproxy {command} -o json", cwd=HOME).stdout)
        self.outputs.setdefault(output_name, []).extend(printed)
        return printed

    def await_state(self, state: str, arguments: str) -> None:
        command = f"explain {arguments}"
        eventually(f"{state} in {command}", lambda: self.ackproxy("explain", command)[0]["state"] == state)

    def start_proxy(self, servers: contextlib.ExitStack) -> None:
        run(f"ackproxy init --bootstrap-server {self.kafka} --topic orders --group billing", cwd=HOME)
        run("ackproxy validate -c ackproxy.yaml", cwd=HOME)
        env = {
            "ACKPROXY_LISTEN_BOOTSTRAP": self.listen,
            "ACKPROXY_ADMIN_LISTEN": self.admin,
            "ACKPROXY_RULES": str(HOME / "rules.yaml"),
        }
        flags = "--broker-ports 0 --allow-chaos --audit file:audit.jsonl --audit kafka:ackproxy.audit"
        servers.enter_context(running(f"ackproxy run -c ackproxy.yaml {flags}", HOME, env))
        eventually("a ready proxy", lambda: fetch(self.admin, "/readyz") and fetch(self.admin, "/livez"))

    def retry(self) -> None:
        rule = "{name: retry, match: {group: billing, type: reject, delivery_count: 1..2}, do: {change: release}}"
        run("client", self.listen, "order-0", "accept")
        self.ackproxy("pause", f"rules add --admin {self.admin} '{rule}'")
        run("client", self.listen, "order-1", "reject", "reject", "reject")
        self.await_state("accepted", f"orders/0/0 --admin {self.admin}")
        self.await_state("dead_lettered", f"orders/0/1 --admin {self.admin}")

    def redrive(self) -> None:
        dlq = "-c ackproxy.yaml --topic dlq.orders"
        eventually("the dead letter in dlq show", lambda: self.ackproxy("dlq", f"dlq show {dlq}"))
        expect(self.ackproxy("dlq", f"dlq inspect {dlq}"), "inspect finds nothing")
        keys = [letter["key"] for letter in self.ackproxy("dlq", f"dlq show {dlq}")]
        expect(keys == ["order-1"], f"show has the keys {keys}, want order-1")

        self.ackproxy("dlq", f"dlq discard {dlq} --filter partition=0 --filter offset=1 --dry-run")
        self.ackproxy("dlq", f"dlq redrive {dlq} --filter topic=orders --dry-run")
        self.ackproxy("dlq", f"dlq redrive {dlq} --filter topic=orders")
        run("client", self.listen, "-", "accept")
        self.ackproxy("dlq", f"dlq inspect {dlq}")
        self.ackproxy("dlq", f"dlq show {dlq}")

    def pause(self) -> None:
        paused = self.ackproxy("pause", f"pause billing --for 30m --note Ops --wait --admin {self.admin}")
        expect(paused[0]["in_force"], "not paused")
        self.ackproxy("status", f"status --admin {self.admin}")
        self.outputs["status"].append(json.loads(fetch(self.admin, "/status")))
        run(f"ackproxy status --check --admin {self.admin}")
        self.ackproxy("pause", f"resume billing --admin {self.admin}")

    def investigate(self) -> None:
        run("client", self.listen, "order-3", "crash")
        run("client", self.listen, "-", "accept")
        self.await_state("accepted", f"orders --key order-3 --upstream {self.kafka} --admin {self.admin}")

        report = self.ackproxy("report", f"report --upstream {self.kafka} audit.jsonl")
        expect(report[0]["checks"], "report has no checks")
        command = "report --records rejected --group billing --topic orders audit.jsonl"
        ranges = self.ackproxy("report --records", command)
        rejected = [(r["topic"], r["partition"], r["first"], r["last"]) for r in ranges]
        expect(rejected == [("orders", 0, 1, 1)], f"report lists {rejected} as rejected, want orders/0/1")

        expect(self.ackproxy("event", f"tail --until now --type reject --admin {self.admin}"), "tail shows no Reject")
        whole_lines = (HOME / "audit.jsonl").read_text().rpartition("\n")[0]  # the proxy is still writing
        self.outputs["event"] += json_lines(whole_lines)
        self.ackproxy("audit verify", "audit verify audit.jsonl")

    def watch_fleet(self) -> None:
        topic, web = f"kafka://{self.kafka}/ackproxy.audit", unused_address()
        self.await_state("accepted", f"orders/0/0 --from {topic}")
        run(f"ackproxy chaos arm --error INVALID_RECORD_STATE --group other --for 5m --admin {self.admin}")
        with running(f"ackproxy live --from {topic} --admin {web}"):
            # They appear one after the other, as the log is read and the brokers respond.
            for metric in sorted(set(re.findall(r"ackproxy_fleet_\w+", page("user/fields.txt")))):
                await_metric(web, metric)
            metrics = fetch(self.admin, "/metrics") + fetch(web, "/metrics")

        samples = re.findall(r"^(ackproxy_\w+?)(?:_bucket|_sum|_count)?(?:\{(.*)\})? ", metrics, re.M)
        self.outputs["metrics"] = [{name: dict.fromkeys(re.findall(r'(\w+)="', labels))} for name, labels in samples]
