"""Renders the checkout's charts with the manual's values, and injects a sidecar with them."""

import json
import re

from .harness import CHECKOUT, expect, expect_none, program, run, write
from .manual import blocks, find, page

APPLICATION = """apiVersion: apps/v1
kind: Deployment
metadata: {name: billing}
spec:
  template:
    metadata: {annotations: %s}
    spec:
      containers:
        - name: app
          image: app
          env:
            - name: KAFKA_BOOTSTRAP_SERVERS
              value: kafka:9093
"""
IMAGE = "image: {repository: registry.example.com/ackproxy}\n"
BROKERS = """brokers: {ids: [1, 2, 3]}
config: {upstream: {bootstrap: ['kafka:9092'], host_pattern: 'kafka-{id}.kafka:9092'}}
"""
ANNOTATIONS = {
    "ackproxy.io/upstream": "other:9092",
    "ackproxy.io/ca": "secret/ca/ca.crt",
    "ackproxy.io/client-cert": "secret/me",
    "ackproxy.io/rules": "configmap/rules",
    "ackproxy.io/image": "other",
    "ackproxy.io/image-pull-secrets": "a,b",
    "ackproxy.io/cpu-request": "70m",
    "ackproxy.io/cpu-limit": "1",
    "ackproxy.io/memory-request": "70Mi",
    "ackproxy.io/memory-limit": "128Mi",
    "set.ackproxy.io/log.level": "debug",
}


def check() -> None:
    check_injection_chart()

    with program("Helm: every value of the gateway, and its README"):
        render("ackproxy", page("helm/ackproxy/values.yaml"), IMAGE + BROKERS)
        for values in blocks("helm/ackproxy/README.md", "yaml"):
            render("ackproxy", IMAGE + BROKERS, page("deploy/kubernetes/gateway-rules-values.yaml"), values)

    with program("inject: each annotation has an effect"):
        plain = inject("--image=mine")
        pods = {key: inject("--image=mine", annotations={key: value}) for key, value in ANNOTATIONS.items()}
        expect_none([f"{key} has no effect" for key, pod in pods.items() if pod == plain])

        # The sidecar reads this annotation itself, so only its validation shows.
        inject("--image=mine", annotations={"ackproxy.io/config": "log: {level: debug}"})
        invalid = APPLICATION % '{ackproxy.io/config: "made_up: 1"}'
        run("ackproxy inject --image=mine -f -", stdin=invalid, codes=(1, 2))


def check_injection_chart() -> None:
    guide = written_values("docs/kubernetes.md")
    installations = {
        "every value": [page("helm/ackproxy-inject/values.yaml"), IMAGE],
        "kubernetes.md": [guide],
        "strimzi.md": [written_values("docs/strimzi.md")],
        "oauth.md": [written_values("docs/oauth.md"), blocks("docs/oauth.md", "yaml")[1]],
        "oauth.md, for Azure": [IMAGE, blocks("docs/oauth.md", "yaml")[3]],
        "chaos.md": [guide, blocks("docs/chaos.md", "yaml")[1]],
    }
    for name, values in installations.items():
        with program(f"Helm and inject: {name}"):
            pod = inject(*render("ackproxy-inject", *values))
            expect(re.search(r"name: ackproxy$", pod, re.M), "no sidecar")
            redirected = re.search(r"name: KAFKA_BOOTSTRAP_SERVERS\s+value: \W?127.0.0.1:19092", pod)
            expect(redirected, "the application is not redirected")

    with program("Helm: teams.md"):
        render("ackproxy-inject", guide, page("deploy/kubernetes/team-values.yaml"))


def written_values(name: str) -> str:
    """Returns the values.yaml that a guide's command writes."""
    return find(r"cat > values.yaml <<'END'\n(.*?)^END", page(name))[1]


def render(chart: str, *values: str) -> list[str]:
    """Renders a chart, and returns the flags that name the files of the values."""
    flags = [f"--values={write(f'values-{i}.yaml', text)}" for i, text in enumerate(values)]
    run("helm", "template", "mine", CHECKOUT / "helm" / chart, "--kube-version=1.36.0", *flags)
    return flags


def inject(*flags: str, annotations: dict[str, str] | None = None) -> str:
    """Returns the injected pod, without its annotations."""
    manifest = APPLICATION % json.dumps(annotations or {})
    injected = run("ackproxy", "inject", "-f", "-", *flags, stdin=manifest).stdout
    return injected.rpartition("\n    spec:\n")[2]
