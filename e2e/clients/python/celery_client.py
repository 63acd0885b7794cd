"""AMQP with Celery: a real worker with default settings. Results lie in files, as a chord needs a store."""

import os
import shutil
import subprocess
import sys
import tempfile
import time

import amqp
from celery import Celery, chord

from checks import check, equal, name, raises, run, true, until

os.environ.update(TASK_QUEUE=name("celery"), TASK_RESULTS=tempfile.mkdtemp(prefix="celery-results"))

from celery_tasks import add, app, crash_once, fail_twice, total  # python/celery_tasks.py reads the environment


class Worker:
    def __init__(self):
        self.name = name("worker") + "@localhost"
        self.process = subprocess.Popen(
            [sys.executable, "-m", "celery", "-A", "celery_tasks", "--quiet", "worker", "--concurrency=1", "--hostname", self.name],
            cwd=os.path.dirname(os.path.abspath(__file__)), stdout=sys.stderr)


worker = Worker()


def result(task):
    return task.get(timeout=50, interval=0.05)


@check("a task runs")
def plain():
    equal(result(add.delay(2, 3)), 5, "the result")


@check("a task is retried")
def retries():
    equal(result(fail_twice.delay()), 2, "the number of retries")


@check("a task with a countdown runs when it is due")
def countdown():
    began = time.time()
    equal(result(add.apply_async((1, 1), countdown=0.5)), 2, "the result")
    true(time.time() - began >= 0.5, "it ran early")


@check("tasks that are due in an hour do not block one that is due now")
def countdown_blocks_nothing():
    for _ in range(6):  # more than the prefetch of 4
        add.apply_async((0, 0), countdown=3600)
    equal(result(add.delay(1, 2)), 3, "the result")


@check("a chord joins its tasks")
def joins():
    equal(result(chord(add.s(i, i) for i in range(10))(total.s())), 90, "the sum")


@check("a result comes back through the broker (rpc://)")
def rpc_result():
    caller = Celery(broker=app.conf.broker_url, backend="rpc://", set_as_current=False)
    equal(result(caller.send_task("celery_tasks.echo", ["hello"], queue=app.conf.task_default_queue, expires=600)), "hello", "the result")


@check("remote control reaches the worker")
def ping():
    equal(until("an answer", lambda: app.control.ping([worker.name], timeout=5)), [{worker.name: {"ok": "pong"}}], "the answer")


@check("a task with acks_late outlives its worker")
def acks_late():
    global worker
    task = crash_once.delay()
    worker.process.wait()
    worker = Worker()
    equal(result(task), "redelivered", "the result")


@check("py-amqp decodes the error about a long name that is no ASCII")
def error_text():
    with app.connection() as connection:
        raises(amqp.NotFound, connection.channel().queue_declare, "ж" * 125, passive=True)


def clean_up():
    worker.process.terminate()
    try:
        worker.process.wait(20)
    except subprocess.TimeoutExpired:
        worker.process.kill()
    shutil.rmtree(os.environ["TASK_RESULTS"])


run(clean_up)
