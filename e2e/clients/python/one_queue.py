"""A queue's rules hold for messages that pass between pika and a share consumer of librdkafka."""

import time

import pika
from confluent_kafka import AcknowledgeType

from checks import amqp_host_port, check, equal, name, run, true, until
from share_consumers import share_consumers

ACCEPT, RELEASE, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT


class Workers:
    """An AMQP channel and a share consumer of a new queue. Each takes a message only when it is told to."""

    def __init__(self, arguments, settings=()):
        self.queue, self.dead = name("queue"), name("dead")
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(*amqp_host_port()))
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()
        self.channel.queue_declare(self.dead, durable=True)
        dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": self.dead}
        self.channel.queue_declare(self.queue, durable=True, arguments={**arguments, **dead_letters})
        [self.member] = share_consumers(self.queue, self.queue, 1, settings, records=1)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.member.close()
        self.connection.close()

    def publish(self, *priorities):
        """Sends a message for each priority, which is also its body."""
        for p in priorities:
            self.channel.basic_publish("", self.queue, str(p), pika.BasicProperties(priority=p))

    def by_share(self, body, deliveries, verdict=None):
        # One long poll, because a poll that ends empty may leave its fetch waiting at the broker.
        [m] = until("a record", lambda: list(self.member.poll(30.0)))
        equal((m.error(), int(m.value()), m.delivery_count()), (None, body, deliveries), "error, body and delivery count")
        if verdict is not None:
            self.member.acknowledge(m, verdict)
            equal([e for e in self.member.commit_sync(30.0).values() if e], [], "the errors of a commit")

    def get(self, queue):
        method, properties, body = until(f"a message of {queue}", lambda: (got := self.channel.basic_get(queue))[0] and got)
        return method, properties.headers or {}, int(body)

    def by_amqp(self, body, acquired=0, failed=0):
        """Returns the delivery tag."""
        method, headers, got = self.get(self.queue)
        counters = (headers.get("x-acquired-count", 0), headers.get("x-delivery-count", 0))
        equal((got, method.redelivered, *counters), (body, acquired > 0, acquired, failed), "body, redelivered and counters")
        return method.delivery_tag

    def expect_dead(self, body, reason):
        _, headers, got = self.get(self.dead)
        equal((got, headers["x-first-death-reason"]), (body, reason), "the dead letter")


@check("both kinds of worker get the highest priority, which a released message keeps")
def _():
    with Workers({"x-max-priority": 9}) as w:
        w.publish(3, 8, 0, 5, 9, 1, 7, 2, 6, 4)
        w.by_share(9, 1, RELEASE)
        for p in range(9, 0, -2):
            w.by_share(p, 2 if p == 9 else 1, ACCEPT)
            w.channel.basic_ack(w.by_amqp(p - 1))


@check("the queue's delivery limit counts the failures of both, and a reject makes a dead letter")
def _():
    with Workers({"x-queue-type": "quorum", "x-delivery-limit": 3}) as w:
        w.publish(4)
        w.channel.basic_reject(w.by_amqp(4))
        w.by_share(4, 2, RELEASE)
        w.channel.basic_nack(w.by_amqp(4, acquired=2, failed=2))  # a return is no failure
        w.by_share(4, 4, RELEASE)
        w.channel.basic_nack(w.by_amqp(4, acquired=4, failed=3))
        w.by_share(4, 6, RELEASE)
        w.expect_dead(4, "delivery_limit")
        w.publish(4)
        w.by_share(4, 1, REJECT)
        w.expect_dead(4, "rejected")


@check("the delay of a retry grows with the failures of both, of which the end of a lock is one")
def _():
    delay, lock = 300, 8000
    retries = {"x-delayed-retry-type": "failed", "x-delayed-retry-min": delay, "x-delayed-retry-max": 60_000}

    def took_at_least(milliseconds, began):
        took = 1000 * (time.time() - began) + 5  # due times are whole milliseconds
        true(took >= milliseconds, f"the message came back after {took:.0f} ms, want {milliseconds}")

    with Workers({"x-queue-type": "quorum", **retries}, {"share.record.lock.duration.ms": str(lock)}) as w:
        w.publish(4)
        w.by_share(4, 1, ACCEPT)  # the member has joined
        began = time.time()
        w.publish(4)
        w.by_share(4, 1, RELEASE)
        tag = w.by_amqp(4, acquired=1, failed=1)
        took_at_least(delay, began)
        began = time.time()
        w.channel.basic_reject(tag)
        w.by_share(4, 3)
        took_at_least(2 * delay, began)
        w.channel.basic_ack(w.by_amqp(4, acquired=3, failed=3))
        took_at_least(2 * delay + lock + 3 * delay, began)


run()
