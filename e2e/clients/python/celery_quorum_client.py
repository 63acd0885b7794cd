"""AMQP with Celery 5.6 on quorum queues, where a countdown passes through a chain of queues with a TTL.

This version publishes a retry with the x-death header that the task came with. The file is also the
worker's application.
"""

import os
import subprocess
import sys
import time

from celery import Celery

from checks import AMQP, check, equal, name, run, true

QUEUE = os.environ.setdefault("TASK_QUEUE", name("celery-quorum"))

app = Celery("celery_quorum_client", broker=f"amqp://guest:guest@{AMQP}//", backend="rpc://")
app.conf.update(
    task_default_queue=QUEUE, task_default_queue_type="quorum", task_default_exchange_type="topic",
    broker_transport_options={"confirm_publish": True})


@app.task(name="add")
def add(a, b):
    return a + b


@app.task(name="fail_twice", bind=True)
def fail_twice(self):
    if self.request.retries < 2:
        raise self.retry(countdown=3)  # through the queues of 2 s and of 1 s
    return self.request.retries


@check("a task runs")
def plain():
    equal(add.delay(2, 3).get(timeout=50), 5, "the result")


@check("a task is retried twice through the delay queues")
def retries():
    add.delay(0, 0).get(timeout=50)  # the worker has declared the delay queues
    began = time.monotonic()
    equal(fail_twice.delay().get(timeout=40), 2, "the number of retries")
    true(time.monotonic() - began >= 5, "a retry ran early")


if __name__ == "__main__":
    worker = subprocess.Popen(
        [sys.executable, "-m", "celery", "-A", "celery_quorum_client", "--quiet", "worker", "--pool=solo", "--without-mingle",
         "--hostname", name("worker") + "@localhost"],
        cwd=os.path.dirname(os.path.abspath(__file__)), stdout=sys.stderr)
    run(worker.kill)
