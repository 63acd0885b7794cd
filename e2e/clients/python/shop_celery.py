"""The Celery services of the shop that e2e/imports moves: a worker that mails, and as a program the storefront that asks it to.

SHOP_BROKERS has the addresses. The storefront's argument is its first number. Both print what they have done as a word and a number.
"""

import itertools
import os
import sys
import time

from celery import Celery

app = Celery("shop_celery", broker=[f"amqp://guest:guest@{address}//" for address in os.environ["SHOP_BROKERS"].split(",")])
app.conf.broker_transport_options = {"confirm_publish": True}


def say(word, number):
    os.write(1, f"{word} {number}\n".encode())  # a worker takes sys.stdout for its log


@app.task(name="mail", acks_late=True)
def mail(number):
    say("mailed", number)


if __name__ == "__main__":
    for number in itertools.count(int(sys.argv[1])):
        try:
            mail.delay(number)
            say("queued", number)
        except Exception as error:
            print("not queued:", repr(error), flush=True)
            time.sleep(1)
        time.sleep(0.1)
