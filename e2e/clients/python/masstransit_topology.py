"""The topology that MassTransit declares, sent with pika: MassTransit itself needs .NET.

Each message type and each endpoint is a durable fanout exchange. An endpoint's exchange is bound to its queue and to the types that it consumes,
and a type's exchange to those of the types that it implements.
"""

import contextlib

import pika

from checks import amqp_host_port, check, equal, name, raises, run, until

CONTENT_TYPE = "application/vnd.masstransit+json"


@contextlib.contextmanager
def bus():
    with pika.BlockingConnection(pika.ConnectionParameters(*amqp_host_port())) as connection:
        ch = connection.channel()
        ch.confirm_delivery()
        ch.basic_qos(prefetch_count=16)
        yield ch


def message_type(ch, called, implements=()):
    exchange = f"{name('Contracts')}:{called}"
    ch.exchange_declare(exchange, "fanout", durable=True)
    for base in implements:
        ch.exchange_bind(destination=base, source=exchange)
    return exchange


def endpoint(ch, called, consumes=(), temporary=False, arguments=None):
    ch.exchange_declare(called, "fanout", durable=not temporary, auto_delete=temporary)
    ch.queue_declare(called, durable=not temporary, arguments=arguments)
    ch.queue_bind(called, called, "")
    for exchange in consumes:
        ch.exchange_declare(exchange, "fanout", durable=True)
        ch.exchange_bind(destination=called, source=exchange)
    return called


def send(ch, exchange, body, routing_key="", **properties):
    ch.basic_publish(exchange, routing_key, body, pika.BasicProperties(content_type=CONTENT_TYPE, delivery_mode=2, **properties))


def bodies(ch, queue):
    return list(iter(lambda: ch.basic_get(queue, auto_ack=True)[2], None))


@check("an event reaches each endpoint once, by its own type or by one that it implements")
def publish():
    with bus() as ch:
        event = message_type(ch, "OrderEvent")
        submitted = message_type(ch, "OrderSubmitted", implements=[event])
        billing = endpoint(ch, name("billing"), [submitted])
        audit = endpoint(ch, name("audit"), [event, submitted], arguments={"x-queue-type": "quorum"})
        send(ch, submitted, b"submitted")
        send(ch, event, b"event")
        equal(bodies(ch, billing), [b"submitted"], "what billing got")
        equal(bodies(ch, audit), [b"submitted", b"event"], "what audit got")


@check("a second instance declares the same topology and shares the endpoint")
def second_instance():
    with bus() as first, bus() as second:
        event = message_type(first, "OrderEvent")
        queue = endpoint(first, name("billing"), [event])
        endpoint(second, queue, [event])
        send(first, event, b"published")
        send(first, queue, b"sent")
        equal(bodies(second, queue), [b"published", b"sent"], "what the endpoint got")


@check("a faulted message moves to the _error queue with its headers")
def fault():
    with bus() as ch:
        queue = endpoint(ch, name("billing"))
        send(ch, queue, b"bad")
        delivery, _, body = next(ch.consume(queue))
        headers = {"MT-Reason": "fault", "MT-Fault-RetryCount": 3, "MT-Fault-StackTrace": "at Consume()\n" * 500}
        send(ch, endpoint(ch, queue + "_error"), body, headers=headers)
        ch.basic_ack(delivery.delivery_tag)
        _, properties, body = ch.basic_get(queue + "_error")
        equal((body, properties.headers), (b"bad", headers), "the moved message")


@check("the bus endpoint outlives its connection, and its exchange goes with its queue")
def bus_endpoint():
    with bus() as ch:
        queue = endpoint(ch, name("bus"), temporary=True, arguments={"x-expires": 60_000})
        send(ch, queue, b"response")
        equal(next(ch.consume(queue))[2], b"response", "the body")
    with bus() as ch:
        equal(until("the unacknowledged message", lambda: bodies(ch, queue)), [b"response"], "what is left")
        ch.queue_delete(queue)
        missing = raises(pika.exceptions.ChannelClosedByBroker, until, "the end of the exchange", lambda: not ch.exchange_declare(queue, passive=True))
        equal(missing.reply_code, 404, "the code")


@check("a request is answered by direct reply-to")
def request():
    with bus() as client, bus() as service:
        kind, answers = message_type(service, "CheckOrder"), []
        queue = endpoint(service, name("orders"), [kind])
        client.basic_consume("amq.rabbitmq.reply-to", lambda *delivery: answers.append(delivery[3]), auto_ack=True)
        send(client, kind, b"request", reply_to="amq.rabbitmq.reply-to")
        _, properties, _ = next(service.consume(queue))
        send(service, "", b"response", properties.reply_to)
        equal(until("the answer", lambda: client.connection.process_data_events() or answers), [b"response"], "the answers")


run()
