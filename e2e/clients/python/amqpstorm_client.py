"""AMQP with amqpstorm, which fills the payload of a frame to the agreed frame-max."""

import os

import amqpstorm

from checks import AMQP, check, equal, name, raises, run, until


def connect():
    return amqpstorm.UriConnection(f"amqp://guest:guest@{AMQP}/%2F")


@check("bodies that fill frames to frame-max come back whole")
def large_bodies():
    with connect() as connection, connection.channel() as ch:
        queue = ch.queue.declare(name("queue"), durable=True)["queue"]
        ch.confirm_deliveries()
        for size in 131064, 131065, 131072, 500000:
            body = os.urandom(size)
            equal(ch.basic.publish(body, queue), True, "the confirm")
            equal(ch.basic.get(queue, no_ack=True, auto_decode=False).body, body, "the body")


@check("an alternate exchange gets what is not routed")
def alternate_exchange():
    with connect() as connection, connection.channel() as ch:
        first, alternate = name("exchange"), name("exchange")
        queue = ch.queue.declare(exclusive=True)["queue"]
        ch.exchange.declare(alternate, "fanout")
        ch.exchange.declare(first, "direct", arguments={"alternate-exchange": alternate})
        ch.queue.bind(queue, alternate)
        ch.basic.consume(queue=queue, no_ack=True)
        ch.basic.publish("stray", "key", first, mandatory=True)
        m = next(ch.build_inbound_messages())
        equal((m.body, m.method["exchange"], m.method["routing_key"]), ("stray", first, "key"), "the delivery")


@check("an exchange declared with another type is 406")
def inequivalent_exchange():
    with connect() as connection:
        ch, exchange = connection.channel(), name("exchange")
        ch.exchange.declare(exchange, "direct")
        equal(raises(amqpstorm.AMQPChannelError, ch.exchange.declare, exchange, "topic").error_code, 406, "the code")


@check("only a committed transaction publishes")
def transaction():
    with connect() as connection, connection.channel() as ch:
        queue = ch.queue.declare(exclusive=True)["queue"]
        ch.tx.select()
        ch.basic.publish("rolled back", queue)
        ch.tx.rollback()
        ch.basic.publish("committed", queue)
        equal(ch.basic.get(queue), None, "the message before the commit")
        ch.tx.commit()
        equal(until("a message", lambda: ch.basic.get(queue)).body, "committed", "the first message")


run()
