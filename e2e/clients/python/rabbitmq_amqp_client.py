"""AMQP 1.0 with RabbitMQ's own Python client, which declares its topology over a management link."""

from rabbitmq_amqp_python_client import (
    AddressHelper, AmqpMessageRejectedException, AMQPMessagingHandler, ClassicQueueSpecification, Environment, ExchangeSpecification,
    ExchangeToQueueBindingSpecification, ExchangeType, Message, OffsetSpecification, OutcomeState, QuorumQueueSpecification,
    StreamConsumerOptions, StreamFilterOptions, StreamSpecification, ValidationCodeException, symbol,
)
from rabbitmq_amqp_python_client.qpid.proton.utils import SendException

from checks import AMQP, check, equal, name, raises, run, until


def connect():
    connection = Environment(uri=f"amqp://guest:guest@{AMQP}/").connection()
    connection.dial()
    return connection, connection.management()


def declare(connection, specification, *messages):
    connection.management().declare_queue(specification)
    publisher = connection.publisher(AddressHelper.queue_address(specification.name))
    for message in messages:
        equal(publisher.publish(message).remote_state, OutcomeState.ACCEPTED, "the outcome")
    publisher.close()
    return specification.name


class Enough(BaseException):
    pass


def consume(queue, count, settle=lambda context, event: context.accept(event), options=None):
    """Returns the first messages of a queue. The connection is closed when they are settled."""
    got = []

    class Handler(AMQPMessagingHandler):
        def on_amqp_message(self, event):
            if len(got) < count:
                got.append(event.message)
                settle(self.delivery_context, event)
                if len(got) == count:
                    raise Enough

    connection, _ = connect()
    try:
        connection.consumer(AddressHelper.queue_address(queue), message_handler=Handler(), consumer_options=options).run()
    except Enough:
        connection.close()
    return got


def bodies(messages):
    return [bytes(m.body) for m in messages]


@check("it declares, binds, publishes, consumes, unbinds and deletes")
def _():
    connection, management = connect()
    exchange, queue = name("exchange"), declare(connection, QuorumQueueSpecification(name=name("a queue")))
    management.declare_exchange(ExchangeSpecification(name=exchange, exchange_type=ExchangeType.topic))
    binding = management.bind(ExchangeToQueueBindingSpecification(exchange, queue, "order.*"))
    publisher = connection.publisher(AddressHelper.exchange_address(exchange, "order.new"))
    equal(publisher.publish(Message(body=b"one")).remote_state, OutcomeState.ACCEPTED, "the outcome")
    [got] = consume(queue, 1)
    equal((bytes(got.body), got.annotations["x-exchange"], got.annotations["x-routing-key"]), (b"one", exchange, "order.new"), "the message")
    management.unbind(binding)
    equal(raises(SendException, publisher.publish, Message(body=b"two")).state, OutcomeState.RELEASED, "the outcome without a binding")
    publisher.close()
    management.delete_exchange(exchange)
    management.delete_queue(queue)
    connection.close()


@check("it counts and purges, and a different declaration is refused")
def _():
    connection, management = connect()
    queue = declare(connection, ClassicQueueSpecification(name=name("queue")), Message(body=b"a"), Message(body=b"b"))
    until("two messages", lambda: management.queue_info(queue).message_count == 2)
    equal(management.purge_queue(queue), 2, "the number of purged messages")
    raises(ValidationCodeException, management.declare_queue, ClassicQueueSpecification(name=queue, max_len=1))
    connection.close()


@check("a full queue rejects a message")
def _():
    connection, _ = connect()
    queue = declare(connection, ClassicQueueSpecification(name=name("queue"), max_len=1, overflow_behaviour="reject-publish"), Message(body=b"a"))
    raises(AmqpMessageRejectedException, connection.publisher(AddressHelper.queue_address(queue)).publish, Message(body=b"b"))
    connection.close()


@check("a requeued message comes again, and a discarded one brings its annotations to the dead-letter queue")
def _():
    connection, management = connect()
    exchange, dead = name("exchange"), declare(connection, QuorumQueueSpecification(name=name("dead")))
    management.declare_exchange(ExchangeSpecification(name=exchange, exchange_type=ExchangeType.fanout))
    management.bind(ExchangeToQueueBindingSpecification(exchange, dead, "any"))
    queue = declare(connection, QuorumQueueSpecification(name=name("queue"), dead_letter_exchange=exchange), Message(body=b"a"))

    def settle(context, event):
        if event.message.first_acquirer:
            context.requeue(event)
        else:
            context.discard_with_annotations(event, {symbol("x-why"): "no stock"})

    equal(bodies(consume(queue, 2, settle)), [b"a", b"a"], "the bodies")
    equal(consume(dead, 1)[0].annotations["x-why"], "no stock", "the annotation")
    connection.close()


@check("it reads a stream from an offset, by filter value, and by SQL")
def _():
    connection, _ = connect()
    messages = [
        Message(body=str(i).encode(), annotations={"x-stream-filter-value": "odd" if i % 2 else "even"}, subject="order", application_properties={"n": i})
        for i in range(4)
    ]
    stream = declare(connection, StreamSpecification(name=name("stream")), *messages)
    equal(bodies(consume(stream, 2, options=StreamConsumerOptions(2))), [b"2", b"3"], "the bodies from offset 2")
    odd = StreamConsumerOptions(OffsetSpecification.first, StreamFilterOptions(values=["odd"]))
    equal(bodies(consume(stream, 2, options=odd)), [b"1", b"3"], "the filtered bodies")
    sql = StreamConsumerOptions(OffsetSpecification.first, StreamFilterOptions(sql="p.subject LIKE 'ord%' AND n % 3 = 0"))
    equal(bodies(consume(stream, 2, options=sql)), [b"0", b"3"], "the bodies that SQL has chosen")
    connection.close()


run()
