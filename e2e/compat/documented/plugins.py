"""Runs the Go and Python plugins of the manual with the checkout's SDKs."""

import hashlib
import http.server
import json
import os
import re
import shutil
import sys
import threading
from pathlib import Path

from .harness import BIN, CHECKOUT, WORK, expect, expect_none, program, run, write
from .library import build
from .manual import blocks, page

PYTHON = WORK / "venv/bin/python3"


def check() -> None:
    check_go_plugins()
    install_python_sdk()
    check_python_plugins()


def check_go_plugins() -> None:
    with program("plugin: the Go webhook posts Rejects"):
        build("./plugin-webhook")
        try_webhook(BIN / "plugin-webhook")

    with program("plugin: a Go observer gets deliveries, outcomes and lapses"):
        build("./observer")
        try_plugin(BIN / "observer", {"file": str(WORK / "calls")}, "--delivery-count", "5")
        calls = (WORK / "calls").read_text()
        wanted = ("Observe orders", "Delivered", "Lapsed", "Close")
        expect_none([f"no call of {call}" for call in wanted if call not in calls])


def install_python_sdk() -> None:
    """Creates an environment with the SDK. Its dependencies come from the tests' cache, so nothing is downloaded."""
    run(sys.executable, "-m", "venv", "--without-pip", WORK / "venv")
    (site_packages,) = WORK.glob("venv/lib/python3*/site-packages")
    shutil.copytree(CHECKOUT / "plugins/python/ackproxy_plugin", site_packages / "ackproxy_plugin")
    (dependencies,) = Path(os.environ["COMPAT_VENV"]).glob("lib/python3*/site-packages")
    (site_packages / "dependencies.pth").write_text(f"{dependencies}\n")


def check_python_plugins() -> None:
    webhook, test_webhook, lapses, _ = blocks("docs/policies.md", "python")
    with program("plugin: the Python webhook posts Rejects"):
        try_webhook(write_script("webhook.py", webhook))
    with program("plugin: Python lapses"):
        try_plugin(write_script("lapses.py", lapses), {}, "--delivery-count", "5")
    with program("plugin: Python unit tests"):
        write_script("test_webhook.py", test_webhook)
        write_script("test_lapses.py", page("examples/plugin-python-sdk/test_lapses.py"))
        run(PYTHON, "-m", "unittest", "test_webhook", "test_lapses", cwd=WORK / "python")

    write_script("policy_pb2.py", page("examples/plugin-python/policy_pb2.py"))
    retries = {"with the SDK": "plugin-python-sdk/retry.py", "on the bare protocol": "plugin-python/plugin.py"}
    for name, source in retries.items():
        with program(f"plugin: Python retry, {name}"):
            script = write_script("retry.py", page(f"examples/{source}"))
            decisions = try_plugin(script, {"topic": "orders"}, "--rounds", "1")
            expect(re.search(r"plugin:.*release", decisions, re.I), f"it changed no Reject:\n{decisions}")


def write_script(name: str, text: str) -> Path:
    return write(f"python/{name}", f"#!{PYTHON}\n{text}")


def try_plugin(path: Path, config: dict[str, str], *flags: str) -> str:
    """Tests a plugin as docs/policies.md does."""
    path.chmod(0o755)
    plugin = {"path": str(path), "sha256": hashlib.sha256(path.read_bytes()).hexdigest(), "socket_dir": "/tmp"}
    policy = {"name": "mine", "plugin": plugin, "timeout": "20s", "config": config}
    file = write("trial.yaml", json.dumps({"policies": [policy]}))
    return run("ackproxy", "plugins", "check", "-c", file, *flags).stdout


def try_webhook(path: Path) -> None:
    posts = []

    class Webhook(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            posts.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            try_plugin(path, {"url": f"http://127.0.0.1:{server.server_port}/rejects"}, "--rounds", "1")
        finally:
            server.shutdown()

    wanted = {"group": "billing", "topic": "orders", "partition": 0, "offset": 1, "key": "key-1"}
    expect(wanted in posts, f"it posted {posts}, want {wanted}")
