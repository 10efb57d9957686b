"""A member of a share group that releases its jobs while a provider is down, and prints each attempt.

Arguments: bootstrap servers, group, topics with commas, the file that stands for the outage, and the password of "app".
"""

import os
import sys

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

bootstrap, group, topics, outage, password = sys.argv[1:]
consumer = ShareConsumer(
    {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "share.acknowledgement.mode": "explicit",
        "security.protocol": "sasl_plaintext",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "app",
        "sasl.password": password,
    }
)
consumer.subscribe(topics.split(","))

while True:
    try:
        for record in consumer.poll(0.5):
            if record.error():
                continue
            job = (record.value() or b"").decode()
            fails = job == "poison" or os.path.exists(outage)
            place = f"{record.topic()}/{record.partition()}/{record.offset()}"
            print("attempt", job, place, "failed" if fails else "finished", flush=True)
            consumer.acknowledge(record, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)
    except KafkaException as error:
        print(error, file=sys.stderr)
