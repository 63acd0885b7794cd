"""STOMP 1.0 to 1.2 with stomp.py. Its packages are in stomp/requirements.txt."""

import os
import queue
import time

import stomp

from checks import check, equal, name, run, true

HOST, _, PORT = os.environ["STOMP_ADDRESS"].rpartition(":")
PATIENCE = 30


class Client(stomp.ConnectionListener):
    """A connection whose frames wait in queues."""

    def __init__(self, kind=stomp.Connection12, passcode="guest", **options):
        self.messages, self.answers = queue.Queue(), queue.Queue()
        if kind is not stomp.Connection10:
            options["vhost"] = "/"
        self.c = kind([(HOST, int(PORT))], auto_decode=False, **options)
        self.c.set_listener("", self)
        self.c.connect("guest", passcode)
        self.connected = self.answers.get(timeout=PATIENCE)

    def on_message(self, frame):
        self.messages.put(frame)

    def on_receipt(self, frame):
        self.answers.put(frame)

    on_connected = on_error = on_receipt

    def call(self, method, *args, want="RECEIPT", **headers):
        """Sends a frame with a receipt, and returns the answer."""
        getattr(self.c, method)(*args, receipt="r", **headers)
        answer = self.answers.get(timeout=PATIENCE)
        equal(answer.cmd, want, f"the answer to {method}, {answer.headers} {answer.body},")
        return answer

    def next(self, body):
        frame = self.messages.get(timeout=PATIENCE)
        equal(frame.body, body, "the next message")
        return frame

    def leave(self):
        self.call("disconnect")


def new_queue():
    return "/queue/" + name("stomp")


@check("each version sends and receives bytes and headers")
def _():
    for kind in stomp.Connection10, stomp.Connection11, stomp.Connection12:
        c, destination, body = Client(kind), new_queue(), bytes(range(256)) * 400
        c.call("subscribe", destination, id="0")
        c.call("send", destination, body, headers={"colour": "green", "correlation-id": "7", "persistent": "true"})
        got = c.next(body).headers
        equal([got[h] for h in ("destination", "subscription", "colour", "correlation-id")], [destination, "0", "green", "7"], "the headers")
        c.leave()


@check("escapes in a header survive")
def _():
    c, destination = Client(), new_queue()
    c.call("subscribe", destination, "0")
    c.call("send", destination, "m", headers={"note": "a:b\nc\\d é"})
    equal(c.next(b"m").headers["note"], "a:b\nc\\d é", "the header")
    c.leave()


@check("what each mode leaves unacknowledged comes again")
def _():
    for mode, left in ("client", [b"2"]), ("client-individual", [b"0", b"2"]):
        c, destination = Client(), new_queue()
        for i in range(3):
            c.call("send", destination, str(i))
        c.call("subscribe", destination, "0", ack=mode)
        c.call("ack", [c.next(b"%d" % i) for i in range(3)][1].headers["ack"])
        c.leave()
        c = Client()
        c.call("subscribe", destination, "0")
        for body in left:
            equal(c.next(body).headers["redelivered"], "true", "redelivered")
        c.leave()


@check("NACK requeues within the prefetch")
def _():
    c, destination = Client(), new_queue()
    c.call("subscribe", destination, "0", ack="client-individual", headers={"prefetch-count": "1"})
    c.call("send", destination, "first")
    c.call("send", destination, "second")
    c.call("nack", c.next(b"first").headers["ack"])
    c.call("ack", c.next(b"first").headers["ack"])
    c.call("ack", c.next(b"second").headers["ack"])
    c.leave()


@check("a transaction sends at its commit, and nothing after an abort")
def _():
    c, destination = Client(), new_queue()
    c.call("subscribe", destination, "0")
    for transaction in "aborted", "committed":
        c.c.begin(transaction)
        c.c.send(destination, transaction, transaction=transaction)
    c.call("send", destination, "plain")
    c.call("abort", "aborted")
    c.call("commit", "committed")
    c.next(b"plain")
    c.next(b"committed")
    c.leave()


@check("each subscriber of a topic gets what matches")
def _():
    topic, clients = "/topic/" + name("stomp"), [Client(), Client()]
    for c in clients:
        c.call("subscribe", topic + ".*", "0")
    for key in ".a.b", ".a":
        clients[0].call("send", topic + key, key)
    for c in clients:
        equal(c.next(b".a").headers["destination"], topic + ".a", "the destination")
        c.leave()


@check("a durable subscription collects until it is deleted")
def _():
    topic, durable = "/topic/" + name("stomp"), {"durable": "true", "auto-delete": "false"}
    c = Client()
    c.call("subscribe", topic, "audit", headers=dict(durable))
    c.leave()
    c = Client()
    c.call("send", topic, "kept")
    c.call("subscribe", topic, "audit", headers=dict(durable))
    c.next(b"kept")
    c.call("unsubscribe", "audit", headers=dict(durable, destination=topic))
    c.call("send", topic, "missed")
    c.call("subscribe", topic, "audit", headers=dict(durable))
    c.call("send", topic, "new")
    c.next(b"new")
    c.leave()


@check("a request is answered through a temporary queue")
def _():
    server, caller, destination = Client(), Client(), new_queue()
    server.call("subscribe", destination, "0")
    caller.call("send", destination, "ask", headers={"reply-to": "/temp-queue/answers"})
    server.call("send", server.next(b"ask").headers["reply-to"], "answer")
    equal(caller.next(b"answer").headers["subscription"], "/temp-queue/answers", "the subscription")
    server.leave()
    caller.leave()


@check("a stream is read from an offset")
def _():
    c, destination, stream = Client(), new_queue(), {"x-queue-type": "stream"}
    for i in range(3):
        c.call("send", destination, str(i), headers=dict(stream))
    c.call("subscribe", destination, "0", ack="client", headers={**stream, "prefetch-count": "10", "x-stream-offset": "offset=1"})
    equal([c.next(body).headers["x-stream-offset"] for body in (b"1", b"2")], ["1", "2"], "the offsets")
    c.leave()


@check("heartbeats keep an idle connection")
def _():
    c = Client(heartbeats=(5000, 5000), heart_beat_receive_scale=3)
    equal(c.connected.headers["heart-beat"], "5000,5000", "the agreement")
    time.sleep(16)  # longer than either side waits for a heartbeat
    c.leave()


@check("an ERROR names its cause")
def _():
    equal(Client(passcode="wrong").connected.headers["message"], "Bad CONNECT", "the error")
    error = Client().call("subscribe", "/amq/queue/" + name("missing"), "0", want="ERROR")
    true(error.headers["message"] == "not_found" and b"no queue" in error.body, f"the error is {error.headers} {error.body}")


run()
