"""A FastStream application for e2e/clients/python/switching.py, which describes the commands."""

import asyncio
import json
import os
import sys

from faststream import Context
from faststream.kafka import KafkaBroker
from faststream.rabbit import Channel, ExchangeType, RabbitBroker, RabbitExchange, RabbitQueue

EVENTS = ("created", "paid")


class Rabbit:
    def __init__(self, exchange):
        self.broker = RabbitBroker(f"amqp://guest:guest@{os.environ['AMQP_ADDRESS']}/", logger=None)
        self.exchange = RabbitExchange(exchange, ExchangeType.TOPIC)

    def publisher(self, key):
        return self.broker.publisher(exchange=self.exchange, routing_key=key)

    async def subscribe(self, name, keys, handler):
        # One subscriber with several bindings, because competing subscribers would reorder messages.
        # So would a larger prefetch: FastStream runs handlers concurrently, and requeues the
        # deliveries that arrive while the subscriber is starting.
        queue = RabbitQueue(name, routing_key=keys[0])
        self.broker.subscriber(queue, self.exchange, channel=Channel(prefetch_count=1))(handler)
        await self.broker.start()
        for key in keys[1:]:
            await (await self.broker.declare_queue(queue)).bind(self.exchange.name, key)


class Kafka:
    def __init__(self, _exchange):
        self.broker = KafkaBroker(os.environ["KAFKA_ADDRESS"], logger=None)

    def publisher(self, key):
        return self.broker.publisher(key)

    async def subscribe(self, name, keys, handler):
        self.broker.subscriber(*keys, group_id=name)(handler)
        await self.broker.start()


TRANSPORTS = {"rabbit": Rabbit, "kafka": Kafka}


def handler(service):
    async def handle(order: dict, message=Context()):
        headers = {"tenant": message.headers.get("tenant"), "correlation": message.correlation_id, "type": message.content_type}
        print("@handled", json.dumps({"service": service, "order": order, "headers": headers}), flush=True)

    return handle


async def main():
    services, shop, publishers = {}, None, {}
    while line := await asyncio.to_thread(sys.stdin.readline):
        match line.split():
            case "produce", exchange, transport:
                if shop:
                    await shop.broker.stop()
                shop = TRANSPORTS[transport](exchange)
                publishers = {event: shop.publisher(f"{exchange}.{event}") for event in EVENTS}
                await shop.broker.start()
            case "consume", exchange, transport, service:
                services[service] = TRANSPORTS[transport](exchange)
                await services[service].subscribe(f"{exchange}.{service}", [f"{exchange}.{event}" for event in EVENTS], handler(service))
            case "stop", service:
                await services.pop(service).broker.stop()
            case "send", event, *words:
                order = json.loads(" ".join(words))
                await publishers[event].publish(order, headers={"tenant": "nörd"}, correlation_id=f"order-{order['number']}")
        print("@done", flush=True)
    os._exit(0)


asyncio.run(main())
