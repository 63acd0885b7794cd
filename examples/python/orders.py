"""Publishes three orders by AMQP, works them off the queue, and reads the same three with Kafka."""
import asyncio
import os

import aio_pika
from confluent_kafka import Consumer, KafkaException

AMQP = os.environ.get("AMQP_ADDRESS", "127.0.0.1:5672")
KAFKA = os.environ.get("KAFKA_ADDRESS", "127.0.0.1:9092")
QUEUE = "python-orders"
ORDERS = ["tea", "milk", "bread"]


async def publish_and_work():
    async with await aio_pika.connect(f"amqp://guest:guest@{AMQP}/") as connection:
        channel = await connection.channel(publisher_confirms=True)
        # Without this argument an acknowledgement would delete the record before Kafka reads it.
        queue = await channel.declare_queue(QUEUE, durable=True, arguments={"x-ack-policy": "retain"})

        for order in ORDERS:
            message = aio_pika.Message(order.encode(), delivery_mode=aio_pika.DeliveryMode.PERSISTENT)
            await channel.default_exchange.publish(message, QUEUE)  # returns with the confirm
            print("published", order)

        await channel.set_qos(prefetch_count=10)
        async with queue.iterator() as messages:
            for _ in ORDERS:
                message = await anext(messages)
                print("worked", message.body.decode())
                await message.ack()  # only after the work, so that a crash loses nothing


def audit():
    consumer = Consumer({"bootstrap.servers": KAFKA, "group.id": "python-audit", "auto.offset.reset": "earliest"})
    consumer.subscribe([QUEUE])
    try:
        for _ in ORDERS:
            record = consumer.poll()
            if record.error():
                raise KafkaException(record.error())
            print("audited", record.value().decode(), "at offset", record.offset())
    finally:
        consumer.close()  # commits, so the next run reads on from here


asyncio.run(publish_and_work())
audit()
