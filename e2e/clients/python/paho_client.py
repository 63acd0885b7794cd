"""Checks with Eclipse Paho's Python client, in MQTT 3.1, 3.1.1 and 5.

No check waits for silence. To show that a message does not come, a check publishes a later one to
the same topic and sees that this one comes first.
"""

import functools
import os
import queue
import socket

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

from checks import check, equal, name, run, true, until

ADDRESSES = {"tcp": os.environ.get("MQTT_ADDRESS"), "websockets": os.environ.get("MQTT_WS_ADDRESS")}
VERSIONS = {"3.1": mqtt.MQTTv31, "3.1.1": mqtt.MQTTv311, "5": mqtt.MQTTv5}
WAIT = 30


def properties(packet_type, **values):
    result = Properties(packet_type)
    for key, value in values.items():
        setattr(result, key, value)
    return result


class Client:
    """A connected client whose calls wait for the broker's answer."""

    def __init__(self, version=mqtt.MQTTv5, session=None, clean=False, will=None, transport="tcp", manual_ack=False, bridge=False, **limits):
        clean = clean or not session
        v5 = version == mqtt.MQTTv5
        self.answers, self.messages, self.ends = queue.Queue(), queue.Queue(), queue.Queue()
        self.paho = c = mqtt.Client(
            mqtt.CallbackAPIVersion.VERSION2, session or "", None if v5 else clean,
            protocol=version, transport=transport, reconnect_on_failure=False, manual_ack=manual_ack)
        c.connect_timeout = WAIT
        c.on_connect = c.on_subscribe = c.on_unsubscribe = lambda _, __, *answer: self.answers.put(answer)
        c.on_message = lambda _, __, message: self.messages.put(message)
        c.on_disconnect = lambda _, __, flags, code, props: self.ends.put(code)
        if bridge:
            c.enable_bridge_mode()
        if will:
            c.will_set(**will)
        options = {}
        if v5:
            expiry = 300 if session else 0
            options = {"clean_start": clean, "properties": properties(PacketTypes.CONNECT, SessionExpiryInterval=expiry, **limits)}
        host, _, port = ADDRESSES[transport].rpartition(":")
        c.connect(host, int(port), **options)
        c.loop_start()
        flags, code, self.granted = self.answers.get(timeout=WAIT)
        equal(code.value, 0, "the code of CONNACK")
        self.resumed = flags.session_present

    def codes(self):
        return [code.value for code in self.answers.get(timeout=WAIT)[1]]

    def subscribe(self, topic_filter, qos=1, identifier=None, **options):
        if self.paho.protocol == mqtt.MQTTv5:
            props = identifier and properties(PacketTypes.SUBSCRIBE, SubscriptionIdentifier=identifier)
            self.paho.subscribe(topic_filter, options=SubscribeOptions(qos, **options), properties=props)
        else:
            self.paho.subscribe(topic_filter, qos)
        equal(self.codes(), [qos], "the granted QoS")
        return self

    def unsubscribe(self, topic_filter):
        self.paho.unsubscribe(topic_filter)
        return self.codes()

    def publish(self, topic, *payloads, qos=1, retain=False, **values):
        props = properties(PacketTypes.PUBLISH, **values) if values else None
        for sent in [self.paho.publish(topic, p, qos, retain, props) for p in payloads]:
            sent.wait_for_publish(WAIT)
            true(sent.is_published(), "a message was not acknowledged")

    def next(self):
        return self.messages.get(timeout=WAIT)

    def expect(self, *payloads):
        got = [self.next() for _ in payloads]
        equal([m.payload for m in got], list(payloads), "the payloads")
        return got[-1]

    def disconnect(self, *reason):
        self.paho.disconnect(*reason)
        self.ends.get(timeout=WAIT)

    def drop(self):
        """Ends the connection without DISCONNECT, and waits until the broker has closed it too."""
        self.paho.socket().shutdown(socket.SHUT_WR)
        self.ends.get(timeout=WAIT)


def check_in(versions, what):
    """Makes the function one check for each of the versions."""

    def register(function):
        for version in versions.split():
            check(f"{what} ({version})")(functools.partial(function, VERSIONS[version]))

    return register


def numbered(n):
    return [b"%d" % i for i in range(n)]


@check_in("3.1 3.1.1 5", "messages come in order, with the lower of both QoS")
def _(version):
    sender, receiver = Client(version), Client(version)
    for subscribed in range(3):
        topic = name("qos") + "/a"
        receiver.subscribe(topic, subscribed)
        for published in range(3):
            sender.publish(topic, *numbered(15), qos=published)
            equal(receiver.expect(*numbered(15)).qos, min(subscribed, published), "the QoS")


@check_in("3.1.1 5", "empty, binary and large payloads come unchanged")
def _(version):
    topic, payloads = name("sizes") + "/größe 温度", [b"", bytes(range(256)), os.urandom(500_000)]
    c = Client(version).subscribe(topic)
    c.publish(topic, *payloads)
    equal(c.expect(*payloads).topic, topic, "the topic")


@check("wildcards match whole levels, also empty ones")
def _():
    topics = ["", "/", "/a", "/a/b", "//b", "/ab"]
    for pattern, want in {"/#": topics, "/+": ["/", "/a", "/ab"], "/+/b": ["/a/b", "//b"], "/a/#": ["/a", "/a/b"]}.items():
        root = name("wild")
        c = Client().subscribe(root + pattern)
        for topic in sorted(topics, key=want.__contains__):
            c.publish(root + topic, b"")
        equal({c.next().topic for _ in want}, {root + t for t in want}, f"what {pattern} matches")


@check_in("3.1.1 5", "a retained message is replaced, flagged for new subscribers, and cleared")
def _(version):
    root, sender = name("retained"), Client(version)
    sender.publish(root + "/a", b"old", b"new", retain=True)
    first = Client(version).subscribe(root + "/+")
    true(first.expect(b"new").retain, "the retained message has no flag")
    sender.publish(root + "/a", b"", retain=True)
    true(not first.expect(b"").retain, "a live message has the flag")
    second = Client(version).subscribe(root + "/+")
    sender.publish(root + "/a", b"live")
    second.expect(b"live")


@check_in("3.1.1 5", "a session gets what it missed, and a clean start discards it")
def _(version):
    session, topic, sender = name("session"), name("missed") + "/a", Client(version)
    c = Client(version, session).subscribe(topic, 2)
    true(not c.resumed, "a new session is present")
    c.drop()
    sender.publish(topic, *numbered(15), qos=2)
    c = Client(version, session)
    true(c.resumed, "the session is not present")
    sender.publish(topic, b"live", qos=2)
    c.expect(*numbered(15), b"live")
    c.disconnect()
    sender.publish(topic, b"discarded")
    c = Client(version, session, clean=True).subscribe(topic)
    true(not c.resumed, "a clean session is present")
    sender.publish(topic, b"live")
    c.expect(b"live")


@check_in("3.1.1 5", "an unacknowledged message comes again with DUP and its identifier")
def _(version):
    session, topic = name("session"), name("again")
    c = Client(version, session, manual_ack=True).subscribe(topic)
    c.publish(topic, b"once more")
    first = c.expect(b"once more")
    c.drop()
    second = Client(version, session).expect(b"once more")
    equal((bool(second.dup), second.mid), (True, first.mid), "DUP and the identifier")


@check_in("3.1.1 5", "a second connection takes the session over")
def _(version):
    session, topic = name("session"), name("takeover")
    old = Client(version, session).subscribe(topic)
    new = Client(version, session)
    old.ends.get(timeout=WAIT)
    new.publish(topic, b"for the new one")
    new.expect(b"for the new one")


@check_in("3.1.1 5", "a will is published after a drop, not after DISCONNECT")
def _(version):
    topic = name("will") + "/a"
    watcher = Client(version).subscribe(topic)
    Client(version, will={"topic": topic, "payload": b"left", "qos": 1}).disconnect()
    Client(version, will={"topic": topic, "payload": b"dropped", "qos": 1}).drop()
    watcher.expect(b"dropped")


@check("DISCONNECT can ask for the will, which keeps its properties")
def _():
    topic = name("will")
    watcher = Client().subscribe(topic)
    will = {"topic": topic, "payload": b"bye", "qos": 1, "properties": properties(PacketTypes.WILLMESSAGE, ContentType="text/plain")}
    Client(will=will).disconnect(ReasonCode(PacketTypes.DISCONNECT, identifier=4))
    equal(watcher.expect(b"bye").properties.ContentType, "text/plain", "the content type")


@check("a will waits for its delay")
def _():
    topic = name("will")
    watcher = Client().subscribe(topic)
    for delay in 200, 1:
        props = properties(PacketTypes.WILLMESSAGE, WillDelayInterval=delay)
        Client(session=name("session"), will={"topic": topic, "payload": delay, "qos": 1, "properties": props}).drop()
    watcher.expect(b"1")


@check("a client without an identifier is assigned one")
def _():
    true(Client().granted.AssignedClientIdentifier != Client().granted.AssignedClientIdentifier, "two clients got the same")


@check("all properties of a message reach the subscriber")
def _():
    topic = name("properties")
    sent = {
        "PayloadFormatIndicator": 1, "ContentType": "application/json", "ResponseTopic": "answers/7",
        "CorrelationData": b"\x00\xff", "UserProperty": [("b", "1"), ("a", ""), ("b", "2"), ("content-type", "own")],
    }
    c = Client().subscribe(topic, identifier=268_435_455)
    c.publish(topic, b"{}", MessageExpiryInterval=1000, **sent)
    got = c.expect(b"{}").properties
    equal({key: getattr(got, key, None) for key in sent}, sent, "the properties")
    equal(got.SubscriptionIdentifier, [268_435_455], "the subscription identifier")
    true(900 < got.MessageExpiryInterval <= 1000, f"the expiry is {got.MessageExpiryInterval}")


@check("a bridge of version 3 gets retain flags, and not its own messages")
def _():
    topic = name("bridge")
    edge = Client(mqtt.MQTTv311, bridge=True).subscribe(topic)
    edge.publish(topic, b"own")
    Client().publish(topic, b"other", retain=True)
    true(edge.expect(b"other").retain, "the retain flag is lost")


@check("a retained message expires")
def _():
    topic, c = name("expiry"), Client()
    c.publish(topic, b"brief", retain=True, MessageExpiryInterval=1)

    def expired():
        c.subscribe(topic).publish(topic, b"live")
        if c.next().payload == b"live":
            return True
        c.expect(b"live")
        return False

    until("the message to expire", expired)


@check("no local, retain as published and retain handling are obeyed")
def _():
    topic, other = name("options"), Client()
    other.publish(topic, b"stored", retain=True)
    c = Client().subscribe(topic, noLocal=True, retainAsPublished=True, retainHandling=2)
    c.publish(topic, b"own")
    other.publish(topic, b"foreign", retain=True)
    true(c.expect(b"foreign").retain, "the flag was not kept")
    c.subscribe(topic, retainHandling=1)
    other.publish(topic, b"live")
    c.expect(b"live")
    c.subscribe(topic, retainHandling=0).expect(b"foreign")


@check("UNSUBSCRIBE ends a subscription and tells if there was none")
def _():
    topic = name("unsubscribe")
    c = Client().subscribe(topic)
    equal(c.unsubscribe(topic) + c.unsubscribe(topic), [0, 0x11], "the codes")
    c.publish(topic, b"unheard")
    c.subscribe(topic).publish(topic, b"heard")
    c.expect(b"heard")


@check("a message over the client's maximum packet size is left out")
def _():
    topic = name("size")
    c = Client(MaximumPacketSize=200).subscribe(topic)
    Client().publish(topic, bytes(200), b"small")
    c.expect(b"small")


@check("each group of a shared subscription gets each message once")
def _():
    topic = name("shared") + "/a"
    groups = [[Client().subscribe(f"$share/{group}/{topic}") for _ in range(2)] for group in "ab"]
    Client().publish(topic, *numbered(40))
    for members in groups:
        until("all messages", lambda: sum(m.messages.qsize() for m in members) >= 40)
        equal(sorted(m.payload for c in members for m in list(c.messages.queue)), sorted(numbered(40)), "what a group got")


if ADDRESSES["websockets"]:

    @check_in("3.1.1 5", "messages cross between WebSocket and TCP")
    def _(version):
        topic, payloads = name("websocket"), [b"small", os.urandom(100_000)]
        both = [Client(version, transport=transport).subscribe(topic, 2) for transport in ADDRESSES]
        for sender in both:
            sender.publish(topic, *payloads, qos=2)
            for receiver in both:
                receiver.expect(*payloads)


if __name__ == "__main__":
    run()
