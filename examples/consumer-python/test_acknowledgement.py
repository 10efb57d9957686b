import pytest
from confluent_kafka import Producer
from conftest import Ackproxy
from consumer import consume


@pytest.mark.parametrize("phase", ["request", "response"])
def test_processed_once(ackproxy: Ackproxy, phase: str) -> None:
    producer = Producer({"bootstrap.servers": ackproxy.bootstrap})
    producer.produce(ackproxy.name, key="order-1")
    assert producer.flush(60) == 0
    ackproxy.fail_next_acknowledgement("INVALID_RECORD_STATE", phase)
    processed: list[str] = []
    consume(ackproxy.bootstrap, ackproxy.name, processed.append, until=lambda: ackproxy.accepted(offset=0))
    assert processed == ["order-1"]
