"""everyday.py BROKERS TOPIC RATE: a producer and a consumer of librdkafka. runKafkaClient in ../everyday_loads.go reads what it prints."""

import os
import sys
import threading
import time

from confluent_kafka import Consumer, Producer

brokers, topic, rate = sys.argv[1], sys.argv[2], int(sys.argv[3])
producer = Producer({"bootstrap.servers": brokers})
consumer = Consumer({"bootstrap.servers": brokers, "group.id": topic, "auto.offset.reset": "earliest"})
joined, stopped, lines = threading.Event(), threading.Event(), []


def now():
    return time.time_ns() // 1000


def confirmed(error, message):
    if error:
        print(error, file=sys.stderr, flush=True)
        os._exit(1)
    lines.append(f"confirmed {int(message.value())} {now()}\n")


def send(number, due):
    while True:
        try:
            return producer.produce(topic, f"{due:016}".ljust(200), str(number), on_delivery=confirmed)
        except BufferError:
            time.sleep(0.01)


def produce():
    send(0, now())
    joined.wait()  # no backlog grows while the consumer joins its group
    began, sent = now(), 1
    while not stopped.is_set():
        due = began + sent * 1_000_000 // rate
        if due > now():
            time.sleep(max(due - now(), 0) / 1e6)
            due = now()  # a late timer is not the broker's doing
        send(sent, due)
        sent += 1
    lines.append(f"sent {sent} 0\n")


def consume():
    consumer.subscribe([topic])
    while True:
        message = consumer.poll(1)
        if message is not None and not message.error():  # librdkafka recovers, or messages are missed
            lines.append(f"delivered {int(message.value())} {now()}\n")
            joined.set()


def serve_confirms():
    while True:
        producer.poll(1)


def await_end():
    sys.stdin.read()
    stopped.set()


for work in produce, consume, serve_confirms, await_end:
    threading.Thread(target=work, daemon=True).start()
while True:
    time.sleep(0.05)
    count = len(lines)
    print("".join(lines[:count]), end="", flush=True)
    del lines[:count]
