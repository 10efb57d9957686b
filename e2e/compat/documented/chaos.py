"""Follows docs/chaos.md."""

import json

from .fields import Outputs
from .harness import WORK, eventually, expect, fetch, json_lines, program, run, running
from .manual import blocks


def check(outputs: Outputs) -> None:
    with program("chaos test: a careful consumer passes"):
        done = run("ackproxy chaos test lost-replies -o json --junit chaos.xml -- consumer-go")
        outputs["chaos test"] = json_lines(done.stdout)
        expect("<testcase" in (WORK / "chaos.xml").read_text(), "no JUnit report")
    with program("chaos test: a careless consumer fails"):
        done = run("ackproxy chaos test lost-replies -o json -- consumer-go -careless", codes=(1,))
        outputs["chaos test"] += json_lines(done.stdout)

    with running("ackproxy chaos serve --until-stdin-closes --group billing") as stdout:
        with program("chaos serve: a test injects an error"):
            addresses = json.loads(stdout.readline())
            admin = addresses["admin"]
            fetch(admin, "/chaos", '{"error": "INVALID_RECORD_STATE", "times": 1}')
            results = run("client", addresses["bootstrap"], "k", "accept").stdout
            expect("INVALID_RECORD_STATE" in results, "the client got no error")
            outputs["/chaos"] = [json.loads(fetch(admin, path)) for path in ("/chaos/struck?wait=30s", "/chaos")]
            explain = "/explain?group=billing&topic=orders&partition=0&offset=0&events=none"
            eventually("the record's state", lambda: json.loads(fetch(admin, explain))["state"])
            fetch(admin, "/chaos/off", "{}")

        with program("chaos serve: the scenarios of the manual"):
            for scenario in [blocks("docs/chaos.md", "yaml")[0], *blocks("docs/reference/chaos.md", "yaml")]:
                fetch(admin, "/chaos", json.dumps({"scenario": scenario}))
                fetch(admin, "/chaos/off", "{}")
