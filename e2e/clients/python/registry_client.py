"""Confluent's serializers for Python, with the schema registry at REGISTRY_URL and topics that check their records."""

import json
import os

import pika
from checks import KAFKA, amqp_host_port, check, equal, name, raises, run, true, until
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2  # noqa: F401
from google.type import money_pb2  # noqa: F401 (the two are imported by ORDER_PROTO)

ORDER_AVRO = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
ORDER_JSON = json.dumps({"title": "Order", "type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"]})
ITEM_PROTO = """name: "shop/item.proto" package: "shop" syntax: "proto3"
    message_type { name: "Item" field { name: "name" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL } }"""
ORDER_PROTO = """name: "shop/order.proto" package: "shop" syntax: "proto3"
    dependency: ["shop/item.proto", "google/protobuf/timestamp.proto", "google/type/money.proto"]
    message_type { name: "Unused" }
    message_type { name: "Order"
        field { name: "id" number: 1 type: TYPE_INT32 label: LABEL_OPTIONAL }
        field { name: "items" number: 2 type: TYPE_MESSAGE type_name: ".shop.Item" label: LABEL_REPEATED }
        field { name: "at" number: 3 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" label: LABEL_OPTIONAL }
        field { name: "total" number: 4 type: TYPE_MESSAGE type_name: ".google.type.Money" label: LABEL_OPTIONAL } }"""


def message_class(text, full_name):
    pool = descriptor_pool.Default()
    pool.AddSerializedFile(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(full_name))


Item, Order = message_class(ITEM_PROTO, "shop.Item"), message_class(ORDER_PROTO, "shop.Order")
admin, producer = AdminClient({"bootstrap.servers": KAFKA}), Producer({"bootstrap.servers": KAFKA})


def registry():
    """A client that has cached nothing."""
    return SchemaRegistryClient({"url": os.environ["REGISTRY_URL"], "basic.auth.user.info": "guest:guest"})


def checked_topic(**more):
    topic = name("schemas")
    admin.create_topics([NewTopic(topic, 1, config={"schema.validation": "payload", **more})])[topic].result()
    return topic


def produce(topic, value, headers=None):
    """Returns the error of the record, or None."""
    errors = []
    producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    return errors[0]


def read_first(topic, deserialize):
    consumer = Consumer({"bootstrap.servers": KAFKA, "group.id": topic, "fetch.wait.max.ms": 50})
    try:
        consumer.assign([TopicPartition(topic, 0, 0)])
        (record,) = until("a record", lambda: consumer.consume(1, 0.2))
        return deserialize(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers()))
    finally:
        consumer.close()


def round_trip(serializer, deserializer, value):
    for conf in ({}, {"schema.id.serializer": header_schema_id_serializer}):
        topic = checked_topic()
        context = SerializationContext(topic, MessageField.VALUE, [])
        encoded = serializer(conf)(value, context)
        equal(produce(topic, encoded + b"\xff", context.headers).code(), KafkaError.INVALID_RECORD, "the error of a damaged record")
        equal(produce(topic, encoded, context.headers), None, "the error of a good record")
        equal(read_first(topic, deserializer()), value, "the first record")


@check("Avro, with the id in a prefix and in a header")
def _():
    round_trip(lambda conf: AvroSerializer(registry(), ORDER_AVRO, conf=conf), lambda: AvroDeserializer(registry()), {"id": 1 << 50})


@check("JSON Schema, with the id in a prefix and in a header")
def _():
    round_trip(
        lambda conf: JSONSerializer(ORDER_JSON, registry(), conf=conf),
        lambda: JSONDeserializer(None, schema_registry_client=registry()),
        {"id": 7},
    )


@check("Protobuf with imports, with the id in a prefix and in a header")
def _():
    round_trip(
        lambda conf: ProtobufSerializer(Order, registry(), conf),
        lambda: ProtobufDeserializer(Order, schema_registry_client=registry()),
        Order(id=7, items=[Item(name="tea")], at={"seconds": 1}, total={"units": 3}),
    )


@check("a Protobuf serializer and deserializer share one client")
def _():
    client, context = registry(), SerializationContext(name("shared"), MessageField.VALUE)
    record = ProtobufSerializer(Order, client)(Order(id=7), context)
    assert ProtobufDeserializer(Order, schema_registry_client=client)(record, context) == Order(id=7)


@check("a serializer uses the newest version, which refers to another subject")
def _():
    topic, inner = checked_topic(), name("inner")
    registry().register_schema(inner, Schema(ORDER_AVRO, "AVRO"))
    outer = json.dumps({"type": "record", "name": "Paid", "fields": [{"name": "order", "type": "Order"}]})
    registry().register_schema(f"{topic}-value", Schema(outer, "AVRO", [SchemaReference("Order", inner, 1)]))
    serialize = AvroSerializer(registry(), conf={"auto.register.schemas": False, "use.latest.version": True})
    equal(produce(topic, serialize({"order": {"id": 1}}, SerializationContext(topic, MessageField.VALUE))), None, "the error")
    equal(read_first(topic, AvroDeserializer(registry())), {"order": {"id": 1}}, "the record")


@check("a deserializer reads the plain JSON of an AMQP publisher")
def _():
    topic = checked_topic(**{"schema.stamp": "true"})
    registry().register_schema(f"{topic}-value", Schema(ORDER_JSON, "JSON"))
    with pika.BlockingConnection(pika.ConnectionParameters(*amqp_host_port())) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        raises(pika.exceptions.NackError, channel.basic_publish, "", topic, b'{"id": "seven"}')
        channel.basic_publish("", topic, b'{"id": 7}')
    equal(read_first(topic, JSONDeserializer(None, schema_registry_client=registry())), {"id": 7}, "the record")


@check("compatibility, lookup and deletion")
def _():
    subject, client = name("subject"), registry()
    first, other = Schema(ORDER_AVRO, "AVRO"), Schema(ORDER_AVRO.replace("long", "string"), "AVRO")
    number = client.register_schema(subject, first)
    equal(registry().lookup_schema(subject, first).schema_id, number, "the id")
    true(not client.test_compatibility(subject, other), "a string reads a long")
    equal(raises(SchemaRegistryError, client.register_schema, subject, other).error_code, 409, "the code")
    client.set_compatibility(subject, "NONE")
    client.register_schema(subject, other)
    equal(client.delete_subject(subject), [1, 2], "the deleted versions")
    equal(raises(SchemaRegistryError, registry().get_latest_version, subject).error_code, 40401, "the code")


run()
