"""An application that outlives its tests needs a proxy that does so, too."""

import threading
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer
from conftest import Ackproxy
from consumer import consume


@pytest.fixture(scope="module")
def processed(session_ackproxy: Ackproxy) -> Iterator[list[str]]:
    keys: list[str] = []
    stop = threading.Event()
    args = (session_ackproxy.bootstrap, session_ackproxy.name, keys.append)
    application = threading.Thread(target=consume, args=args, kwargs={"until": stop.is_set})
    application.start()
    yield keys
    stop.set()
    application.join()


@pytest.mark.parametrize("phase", ["request", "response"])
def test_processed_once(ackproxy: Ackproxy, processed: list[str], phase: str) -> None:
    ackproxy.fail_next_acknowledgement("INVALID_RECORD_STATE", phase)
    offsets: list[int] = []
    producer = Producer({"bootstrap.servers": ackproxy.bootstrap})
    producer.produce(ackproxy.name, key=phase, on_delivery=lambda _, message: offsets.append(message.offset()))
    assert producer.flush(60) == 0
    while not ackproxy.accepted(offsets[0]):
        time.sleep(0.05)
    assert processed.count(phase) == 1
