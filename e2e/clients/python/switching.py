"""Migrates a framework's application from AMQP to Kafka and back, under traffic, by the recipes of docs/migrate/frameworks.md.

The arguments select checks, and FRAMEWORK selects the application. Each application reads these commands from its standard
input, and prints `@done` after each:

    produce EXCHANGE TRANSPORT          replace the producer with one that uses "rabbit" or "kafka"
    consume EXCHANGE TRANSPORT SERVICE  deploy a consuming service
    stop SERVICE                        shut it down
    send EVENT JSON                     publish an order

Its handler is the same for both transports. It prints `@handled` and a JSON object with the service, the order, the
headers and, if the application is partitioned, the partition.
"""

import collections
import contextlib
import dataclasses
import functools
import json
import os
import queue
import subprocess
import threading
from typing import Callable

import checks
from checks import check, equal, name, run, true, until

checks.LIMIT = 400  # a check starts a JVM and nine Spring contexts
PATIENCE = 180
EVENTS = ("created", "paid")
SERVICES = ("billing", "shipping")


@dataclasses.dataclass(frozen=True)
class Recipe:
    command: str
    pair: str  # the options of `polylog exchange pair`
    headers: Callable[[int], dict]  # what the handler of order N must see
    queues: str = "{exchange}.{service}"
    group: str = "{exchange}.{service}"
    kind: str = "plain"  # part of the exchange's name, by which the application chooses its configuration


SPRING = Recipe("bash e2e/clients/spring/run.sh e2e/clients/cloudstream/Orders.java", "-topic-per exchange header.profile=spring",
                lambda n: {"tenant": "String nörd", "attempt": f"Integer {n}", "placed": f"Long {n}", "urgent": "Boolean true",
                           "weight": "Double 1.5", "due": "Date 5000", "contentType": "application/json"},
                queues="{exchange}.{exchange}.{service}")
RECIPES = {
    "spring": [SPRING, dataclasses.replace(SPRING, kind="partitioned", pair=SPRING.pair + " -partitions 3 route.key=topic-partition",
                                           queues=" ".join(f"{SPRING.queues}-{i}" for i in range(3)))],
    "nestjs": [Recipe("node e2e/suites/nestjs/orders.js", "-topic-per key -partitions 3 record.key=json:data.customer",
                      lambda n: {"tenant": "nörd"}, group="{exchange}.{service}-server")],
    "faststream": [Recipe("bin/clients/python/bin/python e2e/suites/python/faststream_orders.py", "-topic-per key header.profile=faststream",
                          lambda n: {"tenant": "nörd", "correlation": f"order-{n}", "type": "application/json"})],
    "watermill": [Recipe("go run -C e2e/clients/watermill ./orders", "-topic-per exchange header.profile=watermill",
                         lambda n: {"tenant": "nörd", "uuid": f"order-{n}"}, queues="{exchange}_{service}")],
}


def order(n):
    return {"number": n, "customer": f"customer-{n % 7}", "note": 'thé "vert"'}


def polylog(*words):
    done = subprocess.run([os.environ["POLYLOG"], *words, "-http", os.environ["HTTP_ADDRESS"]],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    true(done.returncode == 0 and (words == ("status",) or "warning" not in done.stdout), f"polylog {' '.join(words)}: {done.stdout}")
    return done.stdout


class Application:
    def __init__(self, command):
        self.process = subprocess.Popen(command.split(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8")
        self.handled = collections.defaultdict(list)
        self.log = collections.deque(maxlen=10)
        self.answers = queue.Queue()
        self.lock = threading.RLock()  # holding it pauses the traffic
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            if line.startswith("@handled "):
                message = json.loads(line.removeprefix("@handled "))
                self.handled[message["service"]].append(message)
            elif line == "@done\n":
                self.answers.put(True)
            elif not line.startswith("\tat "):
                self.log.append(line[:400])
        self.answers.put(False)

    def tell(self, *words):
        with self.lock:
            print(*words, file=self.process.stdin, flush=True)
            true(self.answers.get(timeout=PATIENCE), "the application exited")

    def close(self):
        self.process.stdin.close()
        self.process.wait(PATIENCE)


application = functools.cache(Application)  # the checks share one process


class System:
    """One producer and two consuming services, which begin on AMQP."""

    def __init__(self, recipe):
        self.recipe, self.app, self.exchange = recipe, application(recipe.command), name(recipe.kind)
        self.sent = 0
        self.app.handled.clear()

    @contextlib.contextmanager
    def running(self):
        finished = threading.Event()

        def traffic():
            while not finished.wait(0.01):
                self.send(1)

        sender = threading.Thread(target=traffic, daemon=True)
        try:
            for service in SERVICES:
                self.deploy(service, "rabbit")
            self.produce("rabbit")
            sender.start()
            yield self
            finished.set()
            sender.join()
            self.settle()
            # A slow deployment raises a problem for a while, and a busy machine can raise unrelated ones.
            until("a status without problems", lambda: self.exchange not in polylog("status"), PATIENCE)
            for service in SERVICES:
                self.app.tell("stop", service)
                self.verify(service)
        except Exception as e:
            self.app.process.kill()
            application.cache_clear()
            raise AssertionError(f"{e!r}; the application's log: {''.join(self.app.log)}") from e
        finally:
            finished.set()

    def send(self, count):
        with self.app.lock:
            for _ in range(count):
                self.app.tell("send", EVENTS[self.sent % 2], json.dumps(order(self.sent)))
                self.sent += 1

    def settle(self):
        """Sends each event for each customer, and waits until the services have handled all orders so far."""
        self.send(14)
        sent = set(range(self.sent))
        for service in SERVICES:
            until(f"{len(sent)} orders in {service}", lambda: sent <= {m["order"]["number"] for m in self.app.handled[service]}, PATIENCE)

    def deploy(self, service, transport):
        self.app.tell("consume", self.exchange, transport, service)

    def produce(self, transport):
        self.app.tell("produce", self.exchange, transport)
        self.settle()

    def pair(self):
        polylog("exchange", "pair", self.exchange, *self.recipe.pair.split())
        self.settle()

    def move(self, service, direction, *flags):
        names = {"exchange": self.exchange, "service": service}
        polylog("move", *self.recipe.queues.format(**names).split(), direction, self.recipe.group.format(**names), "-timeout", "2m", *flags)

    def cut_over(self, service):
        for _ in range(2):  # repeating a step must be harmless
            self.move(service, "-to-group", "-topics", "auto")
            self.send(14)
        self.app.tell("stop", service)
        self.deploy(service, "kafka")
        self.settle()

    def roll_back(self, service):
        with self.app.lock:  # some frameworks repeat or drop the record that they are handling when they stop
            self.settle()
            self.app.tell("stop", service)
        self.send(14)
        self.move(service, "-from-group")
        self.deploy(service, "rabbit")
        self.settle()

    def verify(self, service):
        handled = self.app.handled[service]
        equal(sorted(m["order"]["number"] for m in handled), list(range(self.sent)), f"{service}'s order")
        latest, partitions = {}, {}
        for m in handled:
            n, customer = m["order"]["number"], m["order"]["customer"]
            equal(m["order"], order(n), f"the payload in {service}")
            equal(m["headers"], self.recipe.headers(n), f"the headers of order {n} in {service}")
            # Kafka has no order across topics.
            key = (customer, EVENTS[n % 2] if "-topic-per key" in self.recipe.pair else "")
            true(latest.get(key, -1) < n, f"{service} handled order {n} after order {latest.get(key)} of {customer}")
            latest[key] = n
            if m.get("partition") is not None:
                equal(m["partition"], partitions.setdefault(customer, m["partition"]), f"the partition of order {n} in {service}")
        if "-partitions" in self.recipe.pair and service == "billing":
            true(len(set(partitions.values())) > 1, f"the customers are not spread over the partitions: {partitions}")


def consumers_first(recipe):
    with System(recipe).running() as system:
        system.pair()
        system.cut_over("billing")
        system.cut_over("shipping")
        system.produce("kafka")
        system.roll_back("billing")
        system.produce("rabbit")


def producers_first(recipe):
    with System(recipe).running() as system:
        system.pair()
        system.produce("kafka")
        system.cut_over("billing")
        system.pair()
        system.produce("rabbit")
        system.roll_back("billing")
        system.cut_over("billing")


if __name__ == "__main__":
    for recipe in RECIPES[os.environ["FRAMEWORK"]]:
        check(f"{recipe.kind} consumers switch first, and roll back")(functools.partial(consumers_first, recipe))
        check(f"{recipe.kind} producers switch first, and roll back")(functools.partial(producers_first, recipe))
    run(lambda: application(recipe.command).close())
