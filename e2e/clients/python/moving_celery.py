"""A Celery application with its defaults and rpc results, whose worker and client e2e/imports puts on different brokers.

BROKER has the address. As a program it is the client, and its arguments are the workers that must answer a control command.
"""

import os
import sys
import time

from celery import Celery

PATIENCE = 60

app = Celery("moving_celery", broker=f"amqp://guest:guest@{os.environ['BROKER']}//", backend="rpc://")


@app.task(name="add")
def add(a, b):
    return a + b


@app.task(name="flaky", bind=True)
def flaky(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0.2)
    return self.request.retries


def expect(what, got, wanted):
    if got != wanted:
        sys.exit(f"{what} gives {got!r}, and not {wanted!r}")


if __name__ == "__main__":
    # This comes first, because get() leaves a consumer on the queue of the results.
    polled, deadline = add.delay(1, 2), time.monotonic() + PATIENCE
    while not polled.ready() and time.monotonic() < deadline:
        time.sleep(0.2)
    expect("a task that is polled", polled.result, 3)
    expect("a task that is awaited", add.delay(3, 4).get(timeout=PATIENCE), 7)
    expect("a task that is retried", flaky.delay().get(timeout=PATIENCE), 2)
    workers = sorted(sys.argv[1:])
    expect("inspect", sorted(app.control.inspect(timeout=PATIENCE, limit=len(workers)).ping() or []), workers)
    print("all is answered")
