"""A share consumer that works on each record exactly once, even when acknowledgements fail.

With "careless" as the second argument it has a common bug, and loses records.
The environment variable WORK_MS sets how long the work on a record takes.
"""

import os
import signal
import sys
import time
from collections.abc import Callable

from confluent_kafka import KafkaError, KafkaException, Message, ShareConsumer


def main(bootstrap, careless=False):
    stop = []
    signal.signal(signal.SIGTERM, lambda *_: stop.append(True))
    consume(bootstrap, "orders", lambda key: print(key, flush=True), lambda: bool(stop), careless)


def consume(bootstrap: str, name: str, work: Callable[[str], None], until: Callable[[], bool], careless: bool = False) -> None:
    """Calls work with the key of each record. name is that of the topic and of the group."""
    consumer = ShareConsumer(
        {"bootstrap.servers": bootstrap, "group.id": name, "share.acknowledgement.mode": "explicit", "max.poll.records": "10"}
    )
    consumer.subscribe([name])
    done = set()  # a real consumer saves this in its database, in the same transaction as its work
    while not until():
        records = poll(consumer)
        if careless:
            trust(consumer, records, work)
            continue
        for m in records:
            if m.key() not in done:
                time.sleep(int(os.environ.get("WORK_MS", "0")) / 1000)
                work(m.key().decode())
                done.add(m.key())
            consumer.acknowledge(m)
    consumer.close()


def poll(consumer: ShareConsumer) -> list[Message]:
    """Polls, and goes on when a broker cannot read a partition, because the others still have records."""
    try:
        return [m for m in consumer.poll(0.2) if not m.error()]
    except KafkaException as error:
        if error.args[0].code() != KafkaError.INVALID_MSG:  # librdkafka's name for CORRUPT_MESSAGE
            raise
        print(error, file=sys.stderr)
        time.sleep(0.1)
        return []


def trust(consumer, records, work):
    """The bug: accepts records first, and works only on those whose acknowledgement succeeded. It expects the others to come again."""
    for m in records:
        consumer.acknowledge(m)
    failed = {p.partition for p, error in consumer.commit_sync(30.0).items() if error} if records else set()
    for m in records:
        if m.partition() not in failed:
            work(m.key().decode())


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:] == ["careless"])
