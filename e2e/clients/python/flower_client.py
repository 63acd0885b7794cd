"""The management API with Flower, which shows the depths of Celery's queues."""

import json
import os
import socket
import subprocess
import sys
import tempfile
import urllib.request

import amqp

from checks import AMQP, check, equal, name, run, until

QUEUE = name("flower")

with socket.socket() as free:
    free.bind(("127.0.0.1", 0))
    PORT = free.getsockname()[1]

connection = amqp.Connection(AMQP, confirm_publish=True)
connection.connect()
channel = connection.channel()
channel.queue_declare(QUEUE, durable=True, auto_delete=False)

flower = subprocess.Popen(
    [sys.executable, "-m", "celery", "-A", "celery_tasks", "flower", "--address=127.0.0.1", f"--port={PORT}",
     f"--broker_api=http://guest:guest@{os.environ['HTTP_ADDRESS']}/api/"],
    env={**os.environ, "TASK_QUEUE": QUEUE, "TASK_RESULTS": tempfile.gettempdir(), "FLOWER_UNAUTHENTICATED_API": "true"},
    cwd=os.path.dirname(os.path.abspath(__file__)), stdout=sys.stderr)


def ask(path):
    """Returns Flower's answer, or None while it starts."""
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{PORT}/{path}").read().decode()
    except OSError:
        return None


def shown():
    queues = json.loads(ask("api/queues/length") or "{}").get("active_queues", [])
    return next((q for q in queues if q["name"] == QUEUE), {})


@check("the depths and consumers of a queue")
def depths():
    for _ in range(3):
        channel.basic_publish(amqp.Message("task"), routing_key=QUEUE)
    channel.basic_qos(0, 1, False)
    channel.basic_consume(QUEUE, callback=lambda _: None)
    queue = until("Flower to show a held message", lambda: (q := shown()).get("messages_unacknowledged") and q, limit=50)
    equal([queue[field] for field in ("messages", "messages_ready", "messages_unacknowledged", "consumers")], [3, 2, 1, 1], "the figures")


@check("the page of the broker lists the queue")
def page():
    until("the queue on the page", lambda: QUEUE in (ask("broker") or ""), limit=50)


def clean_up():
    flower.kill()
    channel.queue_delete(QUEUE)


run(clean_up)
