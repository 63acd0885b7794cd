"""One record never stops a queue: each client's own decoder gets past the oddest things that the other protocol can write."""

import asyncio
import datetime
import decimal
import os
import subprocess
import time

import aio_pika
import amqpstorm
import confluent_kafka
import kafka
import kombu
import pika

from checks import AMQP, KAFKA, check, equal, name, run

URL = f"amqp://guest:guest@{AMQP}/%2F"
CLIENTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PROPERTIES = "content-type content-encoding correlation-id reply-to message-id type app-id".split()
# Names that mean something to the broker, a client library or its language.
KNOWN_NAMES = """expiration priority delivery-mode timestamp user-id CC BCC x-death x-delay x-delivery-count x-acquired-count x-omitted-headers
    x-partition x-record-key retry-count compression __proto__ constructor toString !""".split()

# The arguments of Producer.produce. A record's value is its name here.
RECORDS = {
    "time in microseconds": dict(timestamp=time.time_ns() // 1000),
    "time in nanoseconds": dict(timestamp=time.time_ns()),
    "end of the year 9999": dict(timestamp=253402300799999),
    "largest time": dict(timestamp=2**63 - 1),
    "no time": dict(timestamp=-1),
    "time before 1970": dict(timestamp=-86400000),
    "binary key": dict(key=b"\xff\x00"),
    "key larger than a frame": dict(key=b"k" * 200_000),
    "odd values": dict(headers=[("null", None), ("empty", b""), ("binary", b"\xff"), ("surrogate", b"\xed\xa0\x80")]),
    "odd names": dict(headers=[("", b"v"), ("a b\n", b"v"), ("ж" * 200, b"v")]),
    "binary names": dict(headers=[(b"\xff", b"v"), (b"\x80" * 300, b"v")]),
    "repeated names": dict(headers=[("a", b"v"), ("a", None), ("a", b"\xff"), ("a", b"")]),
    "header larger than a frame": dict(headers=[("large", b"v" * 200_000)]),
    "more headers than a frame holds": dict(headers=[(f"header {i}", b"v" * 100) for i in range(2000)]),
    "binary properties": dict(headers=[(p, b"\xff") for p in PROPERTIES]),
    "empty properties": dict(headers=[(p, b"") for p in PROPERTIES]),
    "longest properties": dict(headers=[(p, b"p" * 255) for p in PROPERTIES]),
    "JSON that is none": dict(headers=[("content-type", b"application/json")]),
    "known names": dict(headers=[(n, b"text") for n in KNOWN_NAMES]),
    "known names, null": dict(headers=[(n, None) for n in KNOWN_NAMES]),
    "known names, repeated": dict(headers=[(n, b"text") for n in KNOWN_NAMES * 2]),
    "damaged _amqp": dict(headers=[("_amqp", b"\x10\xff")]),
    "_amqp copied to a binary key": dict(key=b"\xff", headers=[("_amqp", b"\x15\x02ex")]),
    "_amqp before a binary name": dict(headers=[("_amqp", b"\x10\x20\x00\x01S"), (b"\xff", b"v")]),
    "_moved with the largest counters": dict(headers=[("_moved", b"\x01\x00" + b"\xff\xff\xff\xff\x0f" * 2)]),
    "": dict(key=b"tombstone"),
    "last": {},
}

# The arguments of pika.BasicProperties. A message's body is its name here.
MESSAGES = {
    "largest time": dict(timestamp=2**64 - 1),
    "binary properties": dict(content_type=b"\xff", correlation_id=b"\xff\x00", message_id=b""),
    "odd names": dict(headers={"": 1, "a\0b": 2, "ж" * 127: 3, b"\xff" * 255: 4}),
    "odd values": dict(headers={"void": None, "bytes": b"\xff", "deep": [{b"\xff": [decimal.Decimal("1.5"), datetime.datetime(9999, 1, 1)]}]}),
    "a table as the key": dict(headers={"x-record-key": {"a": None}}),
    "reserved names": dict(headers={"_moved": b"\x01\x00\x01\x01", "_amqp": b"\x14"}),
    "a header that fills a frame": dict(headers={"large": "v" * 131_000}),
}


def new_queue(messages):
    queue = name("queue")
    with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
        ch = connection.channel()
        ch.queue_declare(queue, durable=True)
        ch.confirm_delivery()
        for body, properties in messages.items():
            ch.basic_publish("", queue, body, pika.BasicProperties(**properties))
    return queue


def queue_of_odd_records():
    queue, errors = new_queue({}), []
    producer = confluent_kafka.Producer({"bootstrap.servers": KAFKA})
    for value, record in RECORDS.items():
        producer.produce(queue, value or None, on_delivery=lambda error, _: errors.append(error), **record)
        producer.flush(30)  # one batch cannot hold times that lie so far apart
    equal(errors, [None] * len(RECORDS), "the producer's error")
    return queue


def amqp_reader(client):
    """Makes a check of a function that returns the bodies of a queue."""
    return lambda read: check(f"{client} gets every odd Kafka record")(
        lambda: equal([b if isinstance(b, str) else b.decode() for b in read(queue_of_odd_records())], list(RECORDS), "body"))


@amqp_reader("pika")
def with_pika(queue):
    with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
        ch = connection.channel()
        for _ in RECORDS:
            ch.basic_get(queue)
        ch.basic_recover(requeue=True)  # the second delivery has the counters as well
        return [ch.basic_get(queue, auto_ack=True)[2] for _ in RECORDS]


@amqp_reader("aio-pika")
def with_aio_pika(queue):
    async def read():
        async with await aio_pika.connect(URL) as connection:
            q = await (await connection.channel()).get_queue(queue)
            return [(await q.get(no_ack=True, timeout=30)).body for _ in RECORDS]

    return asyncio.run(read())


@amqp_reader("kombu")
def with_kombu(queue):
    with kombu.Connection(URL, connect_timeout=30) as connection:
        got = []
        # kombu acts on a header "compression", and hands a message with an unknown one to on_decode_error.
        with connection.Consumer([kombu.Queue(queue)], no_ack=True, on_message=got.append, on_decode_error=lambda m, _: got.append(m)):
            while len(got) < len(RECORDS):
                connection.drain_events()
        return [m.body for m in got]


@amqp_reader("amqpstorm")
def with_amqpstorm(queue):
    with amqpstorm.UriConnection(URL) as connection:
        ch = connection.channel()
        return [ch.basic.get(queue, no_ack=True).body for _ in RECORDS]


def program(*argv):
    def read(queue):
        done = subprocess.run([*argv, queue], cwd=CLIENTS, capture_output=True, text=True)
        bodies = done.stdout.splitlines()
        equal(done.returncode, 0, f"after {bodies[-1:]} and {done.stderr[:1000]!r}, the exit status")
        return bodies

    return read


amqp_reader("amqplib")(program("node", "node/drain.js", "amqplib"))
amqp_reader("rabbitmq-client")(program("node", "node/drain.js", "rabbitmq-client"))
amqp_reader("Bunny")(program("ruby", "ruby/drain.rb"))
amqp_reader("Spring")(program("bash", "spring/run.sh", "spring/Drain.java"))


@check("confluent-kafka reads every odd AMQP message")
def with_confluent_kafka():
    consumer = confluent_kafka.Consumer({"bootstrap.servers": KAFKA, "group.id": name("group")})
    consumer.assign([confluent_kafka.TopicPartition(new_queue(MESSAGES), 0, 0)])
    got = [(m.value().decode(), m.headers()[0][0]) for m in consumer.consume(len(MESSAGES), 30)]
    consumer.close()
    equal(got, [(body, "_amqp") for body in MESSAGES], "record")


@check("kafka-python reads every odd AMQP message")
def with_kafka_python():
    consumer = kafka.KafkaConsumer(new_queue(MESSAGES), bootstrap_servers=KAFKA, auto_offset_reset="earliest")
    got = [next(consumer).value.decode() for _ in MESSAGES]
    consumer.close()
    equal(got, list(MESSAGES), "value")


run()
