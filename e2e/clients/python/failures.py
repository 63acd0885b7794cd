"""A share consumer on librdkafka that fails some jobs, for e2e/faults.

Usage: failures.py BROKERS

Of 50 numbers in the topic "jobs", it always releases one and rejects ten. It releases the others
at one delivery in ten. More failures would slow it down, because a last delivery is sent alone.
It prints "tried" and the number before it accepts one, and its own name and the number once the
broker has confirmed that.
"""
import random
import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

worker = ShareConsumer({"bootstrap.servers": sys.argv[1], "group.id": "workers", "share.acknowledgement.mode": "explicit", "log_level": 0})
worker.subscribe(["jobs"])
while True:
    accepted = []
    for record in worker.poll(0.2):
        number = int(record.value())
        if number % 50 != 0 and number % 5 != 1 and random.random() > 0.1:
            print("tried", number, flush=True)
            worker.acknowledge(record, AcknowledgeType.ACCEPT)
            accepted.append((record.partition(), number))
        else:
            worker.acknowledge(record, AcknowledgeType.REJECT if number % 5 == 1 else AcknowledgeType.RELEASE)
    confirmed = {at.partition for at, error in worker.commit_sync().items() if not error}
    for partition, number in accepted:
        if partition in confirmed:
            print("librdkafka", number, flush=True)
