"""Makes the admin calls of librdkafka that tests commonly make, and prints a line for each.

Arguments: the brokers, and a topic with one partition and no records.
"""

import sys
import time
from collections.abc import Callable
from typing import Any

import confluent_kafka as kafka
from confluent_kafka import admin as api

BROKERS, TOPIC = sys.argv[1:]
admin = api.AdminClient({"bootstrap.servers": BROKERS})
failures: list[str] = []


def check(call: str, want: object, result: Callable[[], object]) -> None:
    """Asks again for a wrong result, because some take a moment to reach all parts of a real cluster."""
    deadline = time.monotonic() + 60
    try:
        got = result()
        while got != want and time.monotonic() < deadline:
            got = result()
    except kafka.KafkaException as error:
        got = error.args[0].name()
    if got != want:
        failures.append(call)
    print(f"ok {call}" if got == want else f"FAILED {call}: {got}, want {want}", flush=True)


def only(futures: dict[Any, Any]) -> Any:
    (future,) = futures.values()
    return future.result()


def topics(name: str) -> None:
    topic = [api.NewTopic(name, 2, 1)]
    names = kafka.TopicCollection([name])
    resource = api.ConfigResource("topic", name)
    entry = api.ConfigEntry("retention.ms", "60000", incremental_operation=api.AlterConfigOpType.SET)
    change = api.ConfigResource("topic", name, incremental_configs=[entry])
    check("describe_cluster", 1, lambda: len(admin.describe_cluster().result().nodes))
    check("describe_topics of a missing topic", "UNKNOWN_TOPIC_OR_PART", lambda: only(admin.describe_topics(names)))
    check("create_topics", None, lambda: only(admin.create_topics(topic)))
    check("create_topics again", "TOPIC_ALREADY_EXISTS", lambda: only(admin.create_topics(topic)))
    check("list_topics", True, lambda: name in admin.list_topics().topics)
    check("create_partitions", None, lambda: only(admin.create_partitions([api.NewPartitions(name, 3)])))
    check("describe_topics", 3, lambda: len(only(admin.describe_topics(names)).partitions))
    check("incremental_alter_configs", None, lambda: only(admin.incremental_alter_configs([change])))
    check("describe_configs", "60000", lambda: only(admin.describe_configs([resource]))["retention.ms"].value)
    check("delete_topics", None, lambda: only(admin.delete_topics([name])))
    check("delete_topics again", "UNKNOWN_TOPIC_OR_PART", lambda: only(admin.delete_topics([name])))


def consumer_group(group: str) -> None:
    consumer = kafka.Consumer({"bootstrap.servers": BROKERS, "group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([TOPIC])
    check("poll", True, lambda: consumer.poll(1) is not None)
    consumer.commit(asynchronous=False)
    check("list_consumer_groups", True, lambda: group in listed_groups())
    check("describe_consumer_groups", 1, lambda: len(only(admin.describe_consumer_groups([group])).members))
    consumer.close()
    whole = [kafka.ConsumerGroupTopicPartitions(group)]
    rewound = [kafka.ConsumerGroupTopicPartitions(group, [kafka.TopicPartition(TOPIC, 0, 0)])]
    check("list_consumer_group_offsets", 1, lambda: first_offset(admin.list_consumer_group_offsets(whole)))
    check("alter_consumer_group_offsets", 0, lambda: first_offset(admin.alter_consumer_group_offsets(rewound)))
    check("delete_consumer_groups", None, lambda: only(admin.delete_consumer_groups([group])))


def listed_groups() -> list[str]:
    return [listing.group_id for listing in admin.list_consumer_groups().result().valid]


def first_offset(futures: dict[Any, Any]) -> Any:
    return only(futures).topic_partitions[0].offset


def main() -> None:
    topics(TOPIC + "-new")
    producer = kafka.Producer({"bootstrap.servers": BROKERS})
    producer.produce(TOPIC, b"v")
    check("produce", 0, lambda: producer.flush(1))
    consumer_group(TOPIC + "-classic")
    end = kafka.TopicPartition(TOPIC, 0, 1)
    check("list_offsets", 1, lambda: only(admin.list_offsets({end: api.OffsetSpec.latest()})).offset)
    check("delete_records", 1, lambda: only(admin.delete_records([end])).low_watermark)
    sys.exit(len(failures))


main()
