"""Tests the consumer with faults. This needs ackproxy in the PATH, and no Kafka cluster."""

import subprocess
import sys


def test_survives():
    subprocess.run(["ackproxy", "chaos", "test", "all", "--strict", "--", sys.executable, "consumer.py", "{bootstrap}"], check=True)
