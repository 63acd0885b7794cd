"""pika, confluent-kafka (librdkafka) and Paho over TLS, with passwords, certificates and tokens."""

import os
import queue
import ssl

import confluent_kafka
import paho.mqtt.client as mqtt
import pika

from checks import KAFKA, amqp_host_port, check, equal, name, raises, run, true, until

CA, CERT, KEY, PASSWORD, TOKEN = (os.environ[v] for v in ("TLS_CA", "TLS_CERT", "TLS_KEY", "PASSWORD", "TOKEN"))
BODY = os.urandom(100_000)  # several TLS records


def context(with_certificate=False):
    c = ssl.create_default_context(cafile=CA)
    if with_certificate:
        c.load_cert_chain(CERT, KEY)
    return c


def amqp_round_trip(credentials, with_certificate=False, then=lambda connection: None):
    host, port = amqp_host_port()
    options = pika.SSLOptions(context(with_certificate), host)
    with pika.BlockingConnection(pika.ConnectionParameters(host, port, credentials=credentials, ssl_options=options)) as c:
        then(c)
        channel = c.channel()
        channel.confirm_delivery()
        q = channel.queue_declare(name("queue"), durable=True).method.queue
        channel.basic_publish("", q, BODY)
        equal(channel.basic_get(q, auto_ack=True)[2], BODY, "the body")


@check("pika: a password, and a wrong one")
def _():
    amqp_round_trip(pika.PlainCredentials("alice", PASSWORD))
    raises(pika.exceptions.ProbableAuthenticationError, amqp_round_trip, pika.PlainCredentials("alice", "wrong"))


@check("pika: EXTERNAL with a certificate, and without one")
def _():
    amqp_round_trip(pika.credentials.ExternalCredentials(), with_certificate=True)
    raises(pika.exceptions.AMQPConnectionError, amqp_round_trip, pika.credentials.ExternalCredentials())


@check("pika: a token, renewed by update_secret")
def _():
    amqp_round_trip(pika.PlainCredentials("", TOKEN), then=lambda c: c.update_secret(TOKEN, "renewed"))


def kafka_settings(login):
    return {"bootstrap.servers": KAFKA, "security.protocol": "SASL_SSL", "ssl.ca.location": CA, "log_level": 0, **login}


def kafka_round_trip(login):
    topic, settings = name("topic"), kafka_settings(login)
    producer = confluent_kafka.Producer(settings)
    producer.produce(topic, BODY, partition=0)
    equal(producer.flush(30), 0, "the number of unsent records")
    consumer = confluent_kafka.Consumer({**settings, "group.id": name("group")})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    equal(until("the record", lambda: consumer.poll(1)).value(), BODY, "the value")
    consumer.close()


def sasl(mechanism, password=PASSWORD):
    return {"sasl.mechanism": mechanism, "sasl.username": "alice", "sasl.password": password}


for what, login in {
    "PLAIN": sasl("PLAIN"),
    "SCRAM-SHA-512": sasl("SCRAM-SHA-512"),
    "a certificate": {"security.protocol": "SSL", "ssl.certificate.location": CERT, "ssl.key.location": KEY},
    "OAUTHBEARER with OIDC": {
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.client.id": "service",
        "sasl.oauthbearer.client.secret": "any",
        "sasl.oauthbearer.token.endpoint.url": os.environ["TOKEN_URL"],
    },
}.items():
    check(f"librdkafka: {what}")(lambda login=login: kafka_round_trip(login))


@check("librdkafka: a wrong password is an authentication error")
def _():
    errors = []
    producer = confluent_kafka.Producer(kafka_settings({**sasl("PLAIN", "wrong"), "error_cb": lambda e: errors.append(e.code())}))
    until("the error", lambda: producer.poll(0.1) >= 0 and confluent_kafka.KafkaError._AUTHENTICATION in errors)


def mqtt_round_trip(user=None, password=None, with_certificate=False, transport="tcp"):
    """Returns the reason code of a refusal, or None after a message has come back."""
    events, topic = queue.Queue(), name("mqtt") + "/a"
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=mqtt.MQTTv5, transport=transport)
    client.tls_set_context(context(with_certificate))
    client.username_pw_set(user, password)
    client.on_connect = lambda _c, _u, _f, code, _p: events.put(code)
    client.on_message = lambda _c, _u, message: events.put(message.payload)
    host, _, port = os.environ["MQTT_ADDRESS" if transport == "tcp" else "MQTT_WS_ADDRESS"].rpartition(":")
    client.connect(host, int(port))
    client.loop_start()
    try:
        if (code := events.get(timeout=30)).is_failure:
            return code
        client.subscribe(topic, 1)
        client.publish(topic, BODY, 1)
        equal(events.get(timeout=30), BODY, "the payload")
    finally:
        client.disconnect()
        client.loop_stop()


@check("paho: a password, a token, and no login")
def _():
    equal(mqtt_round_trip("alice", PASSWORD), None, "the refusal of a password")
    equal(mqtt_round_trip("any", TOKEN), None, "the refusal of a token")
    true(mqtt_round_trip() is not None, "a client without a login is admitted")


@check("paho: a certificate, also over WebSocket")
def _():
    for transport in ("tcp", "websockets"):
        equal(mqtt_round_trip(with_certificate=True, transport=transport), None, f"the refusal over {transport}")


run()
