"""AMQP with aioamqp, which opens a connection with the protocol header of AMQP 0-9."""

import asyncio

import aioamqp

from checks import amqp_host_port, check, equal, name, run


async def round_trip():
    _, connection = await aioamqp.connect(*amqp_host_port())
    ch = await connection.channel()
    exchange, queue, got = name("exchange"), name("queue"), asyncio.Queue()
    await ch.exchange_declare(exchange, "topic")
    await ch.queue_declare(queue, durable=True)
    await ch.queue_bind(queue, exchange, "log.#")

    async def handle(channel, body, envelope, _properties):
        await channel.basic_client_ack(envelope.delivery_tag)
        await got.put((envelope.routing_key, body))

    await ch.basic_qos(prefetch_count=1)
    await ch.basic_consume(handle, queue)
    sent = [("other", b"not routed"), ("log", b"small"), ("log.a.b", b"x" * 300_000)]
    for key, body in sent:
        await ch.publish(body, exchange, key)
    equal([await got.get(), await got.get()], sent[1:], "the deliveries")
    await connection.close()


@check("it connects, publishes to a topic exchange and consumes")
def publish_and_consume():
    asyncio.run(round_trip())


run()
