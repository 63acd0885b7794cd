"""A FastStream service reads with Kafka what AMQP and MQTT clients have published.

FastStream decodes every header as UTF-8, and skips a message for which that fails.
"""

import asyncio
import json
import os

import paho.mqtt.publish
import pika
from confluent_kafka.admin import AdminClient, NewTopic
from faststream import Response
from faststream.kafka import KafkaBroker, KafkaMessage
from faststream.rabbit import RabbitBroker, RabbitQueue
from paho.mqtt.client import MQTTv5
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from checks import AMQP, KAFKA, amqp_host_port, check, equal, name, run, until


def handled(topic, count):
    """Returns the first events of a topic with their keys and headers, as a handler gets them."""

    async def serve():
        broker, events = KafkaBroker(KAFKA, logger=None), asyncio.Queue()

        @broker.subscriber(topic, group_id=name("group"), auto_offset_reset="earliest")
        async def handle(event: dict, message: KafkaMessage):
            events.put_nowait((event, message.raw_message.key, message.headers))

        await broker.start()
        try:
            return [await asyncio.wait_for(events.get(), 40) for _ in range(count)]
        finally:
            await broker.stop()

    return asyncio.run(serve())


def connect():
    return pika.BlockingConnection(pika.ConnectionParameters(*amqp_host_port()))


def event_properties(**more):
    return pika.BasicProperties(content_type="application/json", delivery_mode=2, timestamp=1764636300, **more)


@check("FastStream handles AMQP messages, with the key that the queue chooses and their routing key")
def amqp_messages():
    queue = name("orders")
    with connect() as connection:
        ch = connection.channel()
        ch.queue_declare(queue, durable=True, arguments={"x-record-key-from": "json:customer"})
        ch.queue_bind(queue, "amq.direct", queue + ".paid")
        ch.confirm_delivery()
        for n in range(10):
            body = json.dumps({"customer": f"c{n}"})
            ch.basic_publish("amq.direct", queue + ".paid", body, event_properties(priority=200, headers={"tags": ["a", n]}))
    got = [(e, key, h["x-exchange"], h["x-routing-key"], json.loads(h["tags"])) for e, key, h in handled(queue, 10)]
    equal(got, [({"customer": f"c{n}"}, b"c%d" % n, "amq.direct", queue + ".paid", ["a", n]) for n in range(10)], "event")


@check("FastStream handles a message that was requeued to the tail, and a dead letter")
def returned_messages():
    queue, dead = name("jobs"), name("dead")
    with connect() as connection:
        ch = connection.channel()
        ch.queue_declare(dead, durable=True)
        ch.queue_declare(queue, durable=True, arguments={
            "x-ack-policy": "delete", "x-requeue": "tail", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
        ch.confirm_delivery()
        for _ in range(200):  # a larger offset takes a byte that is no ASCII
            ch.basic_publish("", queue, "{}")
        ch.queue_purge(queue)
        ch.basic_publish("", queue, '{"n": 1}', event_properties())
        ch.basic_reject(until("the job", lambda: ch.basic_get(queue)[0]).delivery_tag, requeue=True)
        again = until("the job again", lambda: ch.basic_get(queue)[0])
        equal([(e, "_moved" in h) for e, _, h in handled(queue, 1)], [({"n": 1}, True)], "requeued event")
        ch.basic_reject(again.delivery_tag, requeue=False)
        equal([(e, h["x-first-death-queue"]) for e, _, h in handled(dead, 1)], [({"n": 1}, queue)], "dead letter")


@check("FastStream handles MQTT messages")
def mqtt_messages():
    topic, properties = name("sensors"), Properties(PacketTypes.PUBLISH)
    properties.ContentType, properties.MessageExpiryInterval, properties.UserProperty = "application/json", 3600, ("unit", "°C")
    host, _, port = os.environ["MQTT_ADDRESS"].rpartition(":")
    messages = [dict(topic=f"{topic}/{n}", payload=json.dumps({"n": n}), qos=1, properties=properties) for n in range(10)]
    paho.mqtt.publish.multiple(messages, host, int(port), protocol=MQTTv5)
    got = [(e, key.decode(), h["unit"]) for e, key, h in handled(topic, 10)]
    equal(got, [({"n": n}, f"{topic}/{n}", "°C") for n in range(10)], "event")


def create_topic(kind, settings):
    topic, admin = name(kind), AdminClient({"bootstrap.servers": KAFKA})
    admin.create_topics([NewTopic(topic, 1, config=settings)])[topic].result(30)
    return topic


def with_both(call):
    """Returns what call makes of a broker of each protocol."""

    async def both():
        async with KafkaBroker(KAFKA, logger=None) as kafka, RabbitBroker(f"amqp://guest:guest@{AMQP}", logger=None) as rabbit:
            return await asyncio.wait_for(call(kafka, rabbit), 40)

    return asyncio.run(both())


@check("FastStream's AMQP server answers its Kafka caller")
def kafka_caller():
    prices, inbox = name("prices"), create_topic("answers", {})

    async def call(kafka, rabbit):
        answers = asyncio.Queue()

        @rabbit.subscriber(RabbitQueue(prices, durable=True))
        async def price(item: str):
            return "re: " + item

        @kafka.subscriber(inbox, auto_offset_reset="earliest")
        async def hear(answer: str, message: KafkaMessage):
            answers.put_nowait((answer, message.correlation_id))

        await asyncio.gather(rabbit.start(), kafka.start())
        await kafka.publish("tea", prices, reply_to=inbox, correlation_id="42")
        return await answers.get()

    equal(with_both(call), ("re: tea", "42"), "answer")


@check("FastStream's Kafka server answers its AMQP caller")
def kafka_server():
    prices, replies = create_topic("prices", {}), create_topic("replies", {"route.exchange": "amq.default", "route.key": "header:reply-to"})

    async def call(kafka, rabbit):
        @kafka.subscriber(prices, auto_offset_reset="earliest")
        @kafka.publisher(replies)
        async def price(item: str, message: KafkaMessage):
            return Response("re: " + item, headers={k: v for k, v in message.headers.items() if k in ("reply-to", "correlation-id")})

        await asyncio.gather(rabbit.start(), kafka.start())
        answer = await rabbit.request("tea", prices, correlation_id="42")
        return await answer.decode(), answer.correlation_id

    equal(with_both(call), ("re: tea", "42"), "answer")


run()
