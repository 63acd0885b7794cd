"""Clients on librdkafka that must go on through restarts and cuts, for e2e/faults.

Usage: outages.py BROKERS

It feeds numbers into the topic "in" until its input ends. Each client prints its name and every
number that it has dealt with, or FAIL if it gives up. All timeouts and retries are the defaults.
"""
import os
import select
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

BROKERS = {"bootstrap.servers": sys.argv[1]}


def say(*words):
    os.write(1, (" ".join(map(str, words)).replace("\n", " ") + "\n").encode())


def feed(name):
    def confirmed(error, message):
        say(*(("FAIL", name, error) if error else (name, int(message.value()))))

    producer = Producer({**BROKERS, "enable.idempotence": True})
    count = 0
    while not select.select([sys.stdin], [], [], 0.02)[0]:
        producer.produce("in", str(count), key=str(count), on_delivery=confirmed)
        producer.poll(0)
        count += 1
    producer.flush()
    say("end", count)


def poll(name, consumer):
    """Returns a message or None. Like most programs, it only logs errors that are not fatal."""
    message = consumer.poll(0.1)
    if message is None or not message.error():
        return message
    if message.error().fatal():
        raise KafkaException(message.error())
    say("note", name, message.error())
    return None


def consume(name, settings=None, visit=float("inf")):
    """With a visit, a new consumer takes over that many seconds after the first message."""
    while True:
        consumer = Consumer({**BROKERS, "group.id": name, **(settings or {})})
        consumer.subscribe(["in"])
        until = float("inf")
        while time.monotonic() < until:
            if (message := poll(name, consumer)) is not None:
                say(name, int(message.value()))
                until = min(until, time.monotonic() + visit)
        consumer.close()


def insist(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def copy(name):
    """Copies "in" to the topic of its name, exactly once."""
    consumer = Consumer({**BROKERS, "group.id": name, "enable.auto.commit": False})
    producer = Producer({**BROKERS, "transactional.id": name})
    insist(producer.init_transactions)
    batch = []
    consumer.subscribe(["in"], on_revoke=lambda *_: batch.clear())
    while True:
        until = time.monotonic() + 0.2
        while time.monotonic() < until:
            if (message := poll(name, consumer)) is not None:
                batch.append(message)
        if not batch:
            continue
        try:
            producer.begin_transaction()
            for m in batch:
                producer.produce(name, m.value(), key=m.key())
            ends = {m.partition(): TopicPartition("in", m.partition(), m.offset() + 1) for m in batch}
            insist(producer.send_offsets_to_transaction, list(ends.values()), consumer.consumer_group_metadata())
            insist(producer.commit_transaction)
            for m in batch:
                say(name, int(m.value()))
        except KafkaException as e:
            if not e.args[0].txn_requires_abort():
                raise
            say("note", name, "aborts:", e)
            insist(producer.abort_transaction)
            for partition, offset in {m.partition(): m.offset() for m in reversed(batch)}.items():
                consumer.seek(TopicPartition("in", partition, offset))
        batch.clear()


def start(client, name, **arguments):
    def run():
        try:
            client(name, **arguments)
        except Exception as e:
            say("FAIL", name, repr(e))

    threading.Thread(target=run).start()


start(feed, "feeder")
start(consume, "librdkafka-classic")
start(consume, "librdkafka-consumer", settings={"group.protocol": "consumer"})
for i in range(3):
    start(consume, f"librdkafka-visitor-{i}", visit=0.5)
    start(copy, f"librdkafka-pipeline-{i}")
