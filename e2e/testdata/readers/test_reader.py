"""Prints the size of each value that kafka-python reads. Arguments: BOOTSTRAP TOPIC COUNT."""

import itertools
import sys

from kafka import KafkaConsumer

bootstrap, topic, count = sys.argv[1:]
consumer = KafkaConsumer(topic, bootstrap_servers=bootstrap, auto_offset_reset="earliest")
for record in itertools.islice(consumer, int(count)):
    print(len(record.value))
consumer.close()
