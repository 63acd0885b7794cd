"""Python clients of the routine-operations test in e2e/faults.

Usage: routine.py pika|failing AMQP_ADDRESSES
       routine.py consumers KAFKA_ADDRESSES NAME...

A worker's role is its queue. The worker `failing` also publishes to a missing exchange for every job.

A consumer's name is its group, and selects its library and habits. It prints its name and each
record's partition, offset and value.
"""
import asyncio
import os
import random
import sys
import threading
import time

import aiokafka
import confluent_kafka
import pika

ROLE, ADDRESSES, *NAMES = sys.argv[1:]
LAG = 3  # seconds by which a slow consumer stays behind, so that it holds prefetched records


def say(*words):
    os.write(1, (" ".join(map(str, words)).replace("\n", " ") + "\n").encode())


def work():
    while True:
        host, port = random.choice(ADDRESSES.split(",")).split(":")
        try:
            with pika.BlockingConnection(pika.ConnectionParameters(host, int(port))) as connection:
                channel = connection.channel()
                channel.basic_qos(prefetch_count=10)
                finished = set()
                for delivery, _, job in channel.consume(ROLE):
                    if ROLE == "failing":
                        if job in finished:
                            say("FAIL a failed publish on another channel has repeated the job", job)
                        connection.channel().basic_publish("missing", "", job)
                    time.sleep(0.02)
                    channel.basic_publish("", "results", ROLE.encode() + b" " + job, pika.BasicProperties(delivery_mode=2))
                    channel.basic_ack(delivery.delivery_tag)
                    finished.add(job)
        except Exception as e:
            say(ROLE, "reconnects:", repr(e))
            time.sleep(0.5)


def processing_time(name, timestamp):
    return max(0, timestamp / 1000 + LAG - time.time()) if "slow" in name else 0


def consume_with_librdkafka(name):
    settings = {"bootstrap.servers": ADDRESSES, "group.id": name, "log_level": 2}
    if "refreshing" in name:
        # The cache's lifetime follows the interval, unless it is set. This is its usual value.
        settings |= {"topic.metadata.refresh.interval.ms": 100, "metadata.max.age.ms": 900_000}
    consumer = confluent_kafka.Consumer(settings)
    consumer.subscribe(["jobs"])
    while True:
        record = consumer.poll()
        if record.error():
            say("FAIL" if record.error().fatal() else "note", name, record.error())
            continue
        say("read", name, record.partition(), record.offset(), record.value().decode())
        time.sleep(processing_time(name, record.timestamp()[1]))


async def consume_with_aiokafka(name):
    async with aiokafka.AIOKafkaConsumer("jobs", bootstrap_servers=ADDRESSES, group_id=name) as consumer:
        async for record in consumer:
            say("read", name, record.partition, record.offset, record.value.decode())
            await asyncio.sleep(processing_time(name, record.timestamp))


def consume(name):
    try:
        if name.startswith("aiokafka"):
            asyncio.run(consume_with_aiokafka(name))
        else:
            consume_with_librdkafka(name)
    except Exception as e:
        say("FAIL", name, repr(e))


if ROLE != "consumers":
    work()
for name in NAMES:
    threading.Thread(target=consume, args=[name]).start()
threading.Event().wait()  # asyncio cannot resolve addresses once the main thread has ended
