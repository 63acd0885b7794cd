"""A Celery application in which nothing fails, for healthy.py. For each line of its input it does one round of work, and prints "done"."""

import sys

from celery_quorum_client import add

for number, _ in enumerate(sys.stdin):
    add.delay(1, 2).get(timeout=55)  # the worker has declared the delay queues
    add.apply_async((1, 2), countdown=86_400)
    if number == 0:
        add.apply_async((1, 2), countdown=3).get(timeout=55)
    add.app.control.ping(timeout=0.001)  # the answer comes too late
    print("done", flush=True)
