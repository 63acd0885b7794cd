"""AMQP 1.0 and Kafka on one queue: Proton publishes and works, and a group of confluent-kafka reads or takes over."""

import os
import subprocess

import pika
from confluent_kafka import Consumer, KafkaException, Producer
from proton import Described, Message, Timeout, symbol
from proton.reactor import Filter
from proton.utils import BlockingConnection

from checks import AMQP, KAFKA, amqp_host_port, check, equal, name, run, true, until

CUSTOMERS, ROUNDS = 6, 10


def polylog(*words):
    return subprocess.Popen([os.environ["POLYLOG"], *words, "-http", os.environ["HTTP_ADDRESS"]], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


class Shop:
    """A queue with three partitions, whose worker stays connected."""

    def __init__(self, **arguments):
        self.queue, self.group, self.handled, self.rounds = name("orders"), name("billing"), [], 0
        with pika.BlockingConnection(pika.ConnectionParameters(*amqp_host_port())) as old:
            old.channel().queue_declare(self.queue, durable=True, arguments={"x-partitions": 3, **arguments})
        self.connection = BlockingConnection(AMQP)
        self.sender = self.connection.create_sender("/queues/" + self.queue)
        self.worker = self.connection.create_receiver("/queues/" + self.queue, credit=20)

    def work(self):
        try:
            self.handled.append(self.worker.receive(timeout=0.01).body)
            self.worker.accept()
        except Timeout:
            pass

    def work_until(self, what, condition):
        def done():
            self.work()
            while self.worker.fetcher.has_message:
                self.work()
            return condition()

        until(what, done)

    def publish(self):
        for number in range(self.rounds, self.rounds + ROUNDS):
            for customer in range(CUSTOMERS):
                self.sender.send(Message(body=f"{customer} {number}", group_id=str(customer)))
        self.rounds += ROUNDS

    def move(self, direction):
        command = polylog("move", self.queue, direction, self.group)
        self.work_until("the move", lambda: command.poll() is not None)
        true(command.returncode == 0, command.stdout.read())

    def read(self, count, **settings):
        member = Consumer({"bootstrap.servers": KAFKA, "group.id": self.group, **settings})
        member.subscribe([self.queue])

        def more():
            for m in member.consume(count - len(self.handled), 0.2):
                if m.error():
                    raise KafkaException(m.error())
                equal(m.key(), m.value().split()[0], "the key")
                self.handled.append(m.value().decode())
            return len(self.handled) == count

        until(f"{count} messages", more)
        member.close()

    def expect_each_once(self):
        for customer in range(CUSTOMERS):
            own = [m for m in self.handled if m.startswith(f"{customer} ")]
            equal(own, [f"{customer} {number}" for number in range(self.rounds)], f"customer {customer}'s message")


@check("a group reads the bare texts that a worker has accepted")
def _():
    shop = Shop(**{"x-ack-policy": "retain"})
    shop.publish()
    shop.work_until("all messages", lambda: len(shop.handled) == ROUNDS * CUSTOMERS)
    shop.handled.clear()
    shop.read(ROUNDS * CUSTOMERS, **{"auto.offset.reset": "earliest"})
    shop.expect_each_once()


@check("workers and a group handle each message once, and each key in order")
def _():
    shop = Shop()
    shop.publish()
    shop.move("-to-group")
    shop.publish()
    shop.read(shop.rounds * CUSTOMERS - 20)
    shop.move("-from-group")
    shop.publish()
    shop.work_until("all messages", lambda: len(shop.handled) >= shop.rounds * CUSTOMERS)
    shop.expect_each_once()


@check("a link reads a Kafka topic from an offset")
def _():
    topic, producer = name("events"), Producer({"bootstrap.servers": KAFKA})
    for i in range(4):
        producer.produce(topic, str(i), partition=0, headers={"source": "kafka"})
    equal(producer.flush(30), 0, "the number of records that were not sent")
    spec = symbol("rabbitmq:stream-offset-spec")
    reader = BlockingConnection(AMQP).create_receiver("/queues/" + topic, options=Filter({spec: Described(spec, 2)}))
    for offset in (2, 3):
        m = reader.receive()
        equal((bytes(m.body), m.annotations["x-stream-offset"], m.properties["source"]), (b"%d" % offset, offset, "kafka"), "the message")


run()
