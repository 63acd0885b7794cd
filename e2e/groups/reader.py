"""Prints the values that a consumer group reads, until SIGTERM: reader.py CLIENT ADDRESS TOPIC GROUP."""
import signal
import sys
import threading

client, address, topic, group = sys.argv[1:]
stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())

if client == "librdkafka":
    from confluent_kafka import Consumer, KafkaException

    consumer = Consumer({"bootstrap.servers": address, "group.id": group, "auto.commit.interval.ms": 100})
    consumer.subscribe([topic])
    while not stop.is_set():
        for message in consumer.consume(500, 0.1):
            if message.error():
                raise KafkaException(message.error())
            print(message.value().decode(), flush=True)
else:
    from kafka import KafkaConsumer

    consumer = KafkaConsumer(topic, bootstrap_servers=address, group_id=group, auto_commit_interval_ms=100)
    while not stop.is_set():
        for records in consumer.poll(1000).values():
            for record in records:
                print(record.value.decode(), flush=True)
consumer.close()
