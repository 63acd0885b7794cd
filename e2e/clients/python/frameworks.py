"""The recipes of docs/migrate/frameworks.md: applications with default settings feed a Kafka consumer, and their workers keep running."""

import contextlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile

import pika
from confluent_kafka import Consumer, Producer

import checks
from checks import KAFKA, amqp_host_port, check, equal, name, run, true, until
from frameworks_celery import note

HERE = pathlib.Path(__file__).resolve().parent
checks.LIMIT = 180  # a check starts a worker or a JVM


def command(*words):
    done = subprocess.run(words, capture_output=True, text=True)
    true(done.returncode == 0, (done.stdout + done.stderr)[-2000:])


def polylog(*words):
    command(os.environ["POLYLOG"], *words, "-http", os.environ["HTTP_ADDRESS"])


def read_all(topic, partitions):
    """Returns all records of a topic, as a new consumer group gets them."""
    config = {"bootstrap.servers": KAFKA, "group.id": name("audit"), "auto.offset.reset": "earliest", "enable.partition.eof": True}
    records, ended = [], set()
    with contextlib.closing(Consumer(config)) as consumer:
        consumer.subscribe([topic])
        while len(ended) < partitions:
            for record in consumer.consume(100, 0.2):
                if record.error():
                    equal(record.error().name(), "_PARTITION_EOF", "the consumer's error")
                    ended.add(record.partition())
                else:
                    records.append(record)
    return records


@check("a capture topic has each task of Celery's 20 queues once")
def celery_tasks():
    polylog("topic", "create", "tasks", r"capture.exchanges=^(?!celeryev$|.*\.pidbox$)", "-partitions", "3")
    queues = ["celery"] + [f"jobs.{i}" for i in range(19)]
    worker = subprocess.Popen([sys.executable, "-m", "celery", "-A", "frameworks_celery", "worker", "--pool", "solo", "-Q", ",".join(queues)],
                              cwd=HERE, stdout=subprocess.DEVNULL)
    try:
        with tempfile.NamedTemporaryFile() as file:
            sent = [(n, note.apply_async((file.name, n), queue=queues[n % 20]).id, queues[n % 20]) for n in range(210)]
            handled = lambda: sorted(map(int, pathlib.Path(file.name).read_text().split()))
            until("the worker", lambda: len(handled()) >= len(sent), 120)
            equal(handled(), list(range(len(sent))), "the handled task")
    finally:
        worker.kill()
        worker.wait()
    got = []
    for record in read_all("tasks", 3):
        headers, (args, _, _) = dict(record.headers()), json.loads(record.value())
        got.append((args[1], headers["id"].decode(), headers["x-routing-key"].decode()))
    by_queue = lambda tasks: sorted(tasks, key=lambda task: task[2])  # stable, so the order within a queue counts
    equal(by_queue(got), by_queue(sent), "the captured task")


@check("a capture topic gives a KafkaListener each message of a RabbitTemplate once")
def spring_messages():
    polylog("topic", "create", "all", "capture.exchanges=.*")
    command("bash", HERE.parent / "spring/run.sh", HERE.parent / "spring/Captured.java")


@check("CAP's messages, replayed by pika and confluent-kafka, reach the subscribers of both transports once")
def cap_messages():
    router, queue, event = "cap.default.router", "cap.queue.billing.v1", "invoice.created"
    host, port = amqp_host_port()
    channel = pika.BlockingConnection(pika.ConnectionParameters(host=host, port=port, heartbeat=0)).channel()
    channel.confirm_delivery()
    channel.exchange_declare(router, "topic", durable=True)
    channel.queue_declare(queue, durable=True, arguments={"x-message-ttl": 864000000})
    channel.queue_bind(queue, router, event)
    polylog("topic", "create", event, "route.exchange=" + router, "route.key=topic", "record.key=header:cap-msg-id", "-partitions", "3")
    polylog("topic", "bind", event, router, event)

    ids, producer = [str(7000 + n) for n in range(40)], Producer({"bootstrap.servers": KAFKA})
    headers = lambda id: {"cap-msg-id": id, "cap-msg-name": event}
    for id in ids[:20]:
        channel.basic_publish(router, event, b"{}", pika.BasicProperties(delivery_mode=2, headers=headers(id)))
    for id in ids[20:]:
        producer.produce(event, b"{}", id, headers=headers(id))
    equal(producer.flush(60), 0, "the number of unsent records")

    records = read_all(event, 3)
    equal(sorted(dict(r.headers())["cap-msg-id"].decode() for r in records), ids, "the Kafka subscriber's message")
    equal({r.partition() for r in records if r.key().decode() in ids[:20]}, {0, 1, 2}, "the set of the AMQP messages' partitions")
    queued = iter(lambda: channel.basic_get(queue, auto_ack=True)[1], None)
    equal(sorted(properties.headers["cap-msg-id"] for properties in queued), ids, "the AMQP subscriber's message")


run()
