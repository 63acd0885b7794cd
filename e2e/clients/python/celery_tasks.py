"""The Celery application of celery_client.py and of its worker. The environment names its queue and its folder."""

import os
import signal

from celery import Celery
from celery.backends.rpc import RPCBackend

from checks import AMQP

app = Celery("celery_tasks", broker=f"amqp://guest:guest@{AMQP}//", backend="file://" + os.environ["TASK_RESULTS"])
app.conf.task_default_queue = os.environ["TASK_QUEUE"]


@app.task
def add(a, b):
    return a + b


@app.task
def total(numbers):
    return sum(numbers)


@app.task(backend=RPCBackend(app))
def echo(text):
    return text


@app.task(bind=True)
def fail_twice(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.1)
    return self.request.retries


@app.task(bind=True, acks_late=True)
def crash_once(self):
    """Kills the worker, and this child of it, at the first delivery."""
    if not self.request.delivery_info["redelivered"]:
        os.kill(os.getppid(), signal.SIGKILL)
        os._exit(1)
    return "redelivered"
