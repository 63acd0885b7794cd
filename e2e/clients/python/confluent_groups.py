"""Groups whose partitions the broker assigns (KIP-848) and share groups (KIP-932), with librdkafka."""

from confluent_kafka import AcknowledgeType, Consumer, ConsumerGroupType, KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from checks import check, equal, name, run, until
from share_consumers import BROKER, share_consumers

admin = AdminClient(BROKER)


def filled(topic, partitions):
    """Creates a topic with five records in each partition."""
    admin.create_topics([NewTopic(topic, partitions, 1)])[topic].result(30)
    producer = Producer(BROKER)
    for i in range(5 * partitions):
        producer.produce(topic, str(i), partition=i % partitions)
    equal(producer.flush(30), 0, "messages unconfirmed")
    return topic


def member(group, subscription, **config):
    c = Consumer({**BROKER, "group.id": group, "group.protocol": "consumer", "auto.offset.reset": "earliest", **config})
    c.subscribe([subscription])
    return c


def poll(read, *members):
    """Adds the members' records to read, and returns how many partitions each member has."""
    for c in members:
        read.extend(m for m in c.consume(100, 0.05) if not m.error())
    return [len(c.assignment()) for c in members]


@check("members share the partitions, hand them over, and read each record once")
def _():
    topic, group, read = filled(name("topic"), 4), name("group"), []
    one = member(group, topic)
    until("the records", lambda: poll(read, one) and len(read) >= 20)
    two = member(group, topic)
    until("two partitions each", lambda: poll(read, one, two) == [2, 2])
    described = admin.describe_consumer_groups([group])[group].result(30)
    equal((described.type, len(described.members)), (ConsumerGroupType.CONSUMER, 2), "type and members")
    one.close()
    until("all partitions", lambda: poll(read, two) == [4])
    equal(sum(p.offset for p in two.committed(two.assignment(), 30)), 20, "committed")
    equal(len(read), 20, "records read")
    two.close()


@check("a pattern finds a topic that is created later")
def _():
    prefix, read = name("topic"), []
    c = member(name("group"), f"^{prefix}-.*")
    filled(prefix + "-first", 1)
    until("the first topic", lambda: poll(read, c) == [1])
    filled(prefix + "-second", 2)
    until("the records of both", lambda: poll(read, c) and len(read) == 15)
    c.close()


@check("a consumer of a missing topic joins its group only with the consumer protocol")
def _():
    topic, classic, modern = name("topic"), name("group"), name("group")
    c = member(classic, topic, **{"group.protocol": "classic"})
    error = until("the error", lambda: [m.error() for m in c.consume(1, 0.1)])[0]
    equal(error.code(), KafkaError.UNKNOWN_TOPIC_OR_PART, "the error")
    c.close()

    def groups():
        return {g.group_id for g in admin.list_consumer_groups().result(30).valid} & {classic, modern}

    c = member(modern, topic)
    equal(until("a group", lambda: poll([], c) and groups()), {modern}, "the groups")
    c.close()


@check("an unknown assignor is an error")
def _():
    c = member(name("group"), filled(name("topic"), 1), **{"group.remote.assignor": "none"})
    error = until("the error", lambda: [m.error() for m in c.consume(1, 0.1)])[0]
    equal(error.code() in (KafkaError._FATAL, KafkaError.UNSUPPORTED_ASSIGNOR) and "assignor" in error.str(), True, str(error))


@check("share consumers accept, release and reject, and the delivery limit ends the releases")
def _():
    members = share_consumers(filled(name("topic"), 4), name("group"), 2, {"share.delivery.count.limit": "3"})
    verdicts, counts = {1: AcknowledgeType.RELEASE, 2: AcknowledgeType.REJECT}, {}

    def work():
        for c in members:
            for m in c.poll(0.05):
                equal(m.error(), None, "the error of a record")
                counts.setdefault(int(m.value()), []).append(m.delivery_count())
                c.acknowledge(m, verdicts.get(int(m.value()), AcknowledgeType.ACCEPT))
            equal([e for e in c.commit_sync(30.0).values() if e], [], "the errors of a commit")
        return sum(map(len, counts.values()))

    until("the records", lambda: work() >= 22)
    for _ in range(10):
        work()
    equal(counts, {i: [1, 2, 3] if i == 1 else [1] for i in range(20)}, "the deliveries")
    for c in members:
        c.close()


@check("a share consumer that closes hands its records to another")
def _():
    first, second = share_consumers(filled(name("topic"), 1), name("group"), 2)
    held = {m.value() for m in until("the records", lambda: list(first.poll(0.1)))}
    first.close()
    again = set()

    def work():
        for m in second.poll(0.1):
            second.acknowledge(m)
            if m.delivery_count() == 2:
                again.add(m.value())
        return held <= again

    until("the records of the closed member", work)
    second.close()


run()
