"""polylog move: pika's workers hand a queue to a group of confluent-kafka, and take it back."""

import os
import subprocess

import pika
from confluent_kafka import Consumer, KafkaException
from confluent_kafka.admin import AdminClient, NewPartitions

from checks import KAFKA, amqp_host_port, check, equal, name, run, true, until

CUSTOMERS, ROUNDS = 12, 50


def move(queue, *flags):
    return subprocess.Popen([os.environ["POLYLOG"], "move", queue, "-http", os.environ["HTTP_ADDRESS"], *flags],
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


class Shop:
    """A queue with three partitions, whose worker stays connected."""

    def __init__(self):
        host, port = amqp_host_port()
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(host=host, port=port, heartbeat=0))
        self.channel = self.connection.channel()
        self.queue, self.group, self.handled, self.rounds = name("orders"), name("billing"), [], 0
        self.channel.queue_declare(self.queue, durable=True, arguments={"x-partitions": 3})
        self.channel.confirm_delivery()
        self.channel.basic_qos(prefetch_count=20)
        self.channel.basic_consume(self.queue, self.work)

    def work(self, channel, delivery, _, body):
        self.handled.append(body.decode())
        channel.basic_ack(delivery.delivery_tag)

    def work_until(self, what, condition):
        until(what, lambda: self.connection.process_data_events(0.01) or condition())

    def publish(self):
        for number in range(self.rounds, self.rounds + ROUNDS):
            for customer in range(CUSTOMERS):
                properties = pika.BasicProperties(headers={"x-record-key": str(customer)})
                self.channel.basic_publish("", self.queue, f"{customer} {number}", properties)
        self.rounds += ROUNDS

    def move(self, direction):
        command = move(self.queue, direction, self.group)
        self.work_until("the move", lambda: command.poll() is not None)
        true(command.returncode == 0, command.stdout.read())

    def member(self):
        """It has librdkafka's defaults: it commits by itself, and starts at the end without an offset."""
        member = Consumer({"bootstrap.servers": KAFKA, "group.id": self.group})
        member.subscribe([self.queue])
        return member

    def read(self, member, count):
        def more():
            for m in member.consume(count - len(self.handled), 0.2):
                if m.error():
                    raise KafkaException(m.error())
                self.handled.append(m.value().decode())
            return len(self.handled) == count

        until(f"{count} messages", more)


@check("workers and a group handle each message once, and each key in order")
def _():
    shop = Shop()
    shop.publish()
    shop.move("-to-group")
    shop.publish()
    member = shop.member()
    shop.read(member, shop.rounds * CUSTOMERS - 100)
    refused = move(shop.queue, "-from-group", shop.group, "-timeout", "1s")
    true("has members" in refused.communicate()[0], "the move is refused while the group has a member")
    member.close()
    shop.move("-from-group")
    shop.publish()
    shop.work_until("all messages", lambda: len(shop.handled) >= shop.rounds * CUSTOMERS)
    for customer in range(CUSTOMERS):
        own = [m for m in shop.handled if m.startswith(f"{customer} ")]
        equal(own, [f"{customer} {number}" for number in range(shop.rounds)], f"customer {customer}'s message")


@check("a group misses nothing in the partitions that a moved queue gains")
def _():
    shop = Shop()
    shop.move("-to-group")
    admin = AdminClient({"bootstrap.servers": KAFKA})
    admin.create_partitions([NewPartitions(shop.queue, 8)])[shop.queue].result()
    shop.publish()
    member = shop.member()
    shop.read(member, ROUNDS * CUSTOMERS)
    member.close()
    equal(len(set(shop.handled)), ROUNDS * CUSTOMERS, "the number of different messages")


run()
