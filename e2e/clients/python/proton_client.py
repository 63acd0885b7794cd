"""AMQP 1.0 with Apache Qpid Proton. pika declares the queues."""

import uuid

import pika
from proton import Delivery, Message, int32, symbol
from proton.handlers import MessagingHandler
from proton.reactor import AtMostOnce, Container
from proton.utils import BlockingConnection, LinkDetached

from checks import AMQP, amqp_host_port, check, equal, name, raises, run, true

URL = f"amqp://guest:guest@{AMQP}"
old = pika.BlockingConnection(pika.ConnectionParameters(*amqp_host_port(), heartbeat=0)).channel()


def connect(**options):
    return BlockingConnection(URL, allow_insecure_mechs=True, **options)


def fill(connection, *bodies, **arguments):
    """The address of a new queue with these messages."""
    address = "/queues/" + old.queue_declare(name("proton"), durable=True, arguments=arguments).method.queue
    sender = connection.create_sender(address)
    for body in bodies:
        sender.send(Message(body=body, durable=True))
    sender.close()
    return address


@check("values of many kinds come back as they were sent")
def _():
    bodies = ["text", "", {"map": [int32(1), None]}, ["list", 2.5], 42, uuid.uuid4(), symbol("symbol")]
    connection = connect()
    receiver = connection.create_receiver(fill(connection, *bodies), credit=10)
    for body in bodies:
        equal(receiver.receive().body, body, "the body")
        receiver.accept()
    connection.close()


@check("the anonymous relay routes by each message's address, and releases what has no route")
def _():
    connection = connect()
    address = fill(connection)
    relay = connection.create_sender(None)
    equal(relay.send(Message(address=address, body="a")).remote_state, Delivery.ACCEPTED, "the outcome")
    lost = relay.send(Message(address="/exchanges/amq.direct/" + name("key"), body="b"), error_states=[])
    equal(lost.remote_state, Delivery.RELEASED, "the outcome without a route")
    equal(connection.create_receiver(address, options=AtMostOnce()).receive().body, "a", "the body")
    connection.close()


@check("a full queue rejects a message")
def _():
    connection = connect()
    sender = connection.create_sender(fill(connection, "a", **{"x-max-length": 1, "x-overflow": "reject-publish"}))
    equal(sender.send(Message(body="b"), error_states=[]).remote_state, Delivery.REJECTED, "the outcome")
    connection.close()


@check("a refused link leaves the connection open")
def _():
    connection = connect()
    refusal = raises(LinkDetached, connection.create_receiver, "/queues/" + name("missing"))
    equal(refusal.condition, "amqp:not-found", "the condition")
    equal(connection.create_receiver(fill(connection, "a")).receive().body, "a", "the body")
    connection.close()


@check("a drain uses the credit up, and later credit counts from there")
def _():
    connection = connect()
    address = fill(connection, "a", "b")
    receiver = connection.create_receiver(address, credit=0)
    for want in (["a", "b"], [], ["c"]):
        if want == ["c"]:
            connection.create_sender(address).send(Message(body="c"))
        receiver.link.drain(10)
        connection.wait(lambda: not receiver.link.draining() and receiver.link.queued == 0, msg="the drain")
        equal([receiver.fetcher.pop().body for _ in range(receiver.fetcher.has_message)], want, "the messages")
    connection.close()


@check("messages of many frames pass a small session window")
def _():
    bodies = [str(i) * 20_000 for i in range(10)]
    connection = connect()
    address, got = fill(connection, *bodies), []
    connection.close()

    class Reader(MessagingHandler):
        def on_start(self, event):
            connection = event.container.connect(URL, allow_insecure_mechs=True, max_frame_size=4096, reconnect=False)
            session = connection.session()
            session.incoming_capacity = 8 * 4096
            session.open()
            event.container.create_receiver(session, address)

        def on_message(self, event):
            got.append(event.message.body)
            if len(got) == len(bodies):
                event.connection.close()

    Container(Reader()).run()
    true(got == bodies, f"{len(got)} messages came, or not as they were sent")


run()
