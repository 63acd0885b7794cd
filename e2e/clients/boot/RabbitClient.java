import com.rabbitmq.client.amqp.*;
import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import java.util.*;
import java.util.concurrent.*;

/** AMQP 1.0 with RabbitMQ's Java client. It reports as python/checks.py does. */
public class RabbitClient {
    /** How long a check waits for one thing, in seconds, on a machine that is busy with others. */
    static final int PATIENCE = 30;

    interface Check {
        void run(RabbitClient client) throws Exception;
    }

    record Delivery(Consumer.Context context, Message message) {}

    public static void main(String[] wanted) {
        var checks = new LinkedHashMap<String, Check>();
        checks.put("a queue is declared, described, purged and deleted", RabbitClient::queues);
        checks.put("bindings with and without arguments are added and removed", RabbitClient::bindings);
        checks.put("a publisher is told accepted, released or rejected", RabbitClient::outcomes);
        checks.put("a message of many frames keeps its properties", RabbitClient::properties);
        checks.put("a requeued message comes again, and a discarded one is a dead letter", RabbitClient::deadLetters);
        checks.put("a paused consumer gets nothing until it goes on", RabbitClient::pause);
        checks.put("a stream is read from an offset", RabbitClient::stream);
        checks.put("a requester gets its answer", RabbitClient::requester);
        checks.put("links to what does not exist are refused, and the connection goes on", RabbitClient::missing);
        ((ch.qos.logback.classic.Logger) org.slf4j.LoggerFactory.getLogger("ROOT")).setLevel(ch.qos.logback.classic.Level.OFF);
        var environment = new AmqpEnvironmentBuilder().connectionSettings().uri("amqp://" + System.getenv("AMQP_ADDRESS")).environmentBuilder().build();
        int status = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try (var connection = environment.connectionBuilder().build()) {
                check.getValue().run(new RabbitClient(connection));
                System.out.println("ok " + check.getKey());
            } catch (Exception | AssertionError e) {
                status = 1;
                System.out.println("FAIL " + check.getKey() + ": " + e.toString().replace('\n', ' '));
            }
        }
        System.exit(status);
    }

    static int names;
    final Connection connection;
    final Management management;
    final BlockingQueue<Delivery> heard = new LinkedBlockingQueue<>();

    RabbitClient(Connection connection) {
        this.connection = connection;
        management = connection.management();
    }

    void queues() throws Exception {
        String name = fresh() + " a/b";
        var info = management.queue(name).type(Management.QueueType.QUORUM).maxLength(9).declare();
        equal(List.of(info.name(), info.type(), info.durable(), info.arguments().get("x-max-length")),
                List.of(name, Management.QueueType.QUORUM, true, 9L), "the queue");
        refused(AmqpException.class, () -> management.queue(name).type(Management.QueueType.QUORUM).maxLength(8).declare());
        send(to(name), "one");
        equal(management.queueInfo(name).messageCount(), 1L, "the number of messages");
        equal(management.queuePurge(name).messageCount(), 1L, "the number of purged messages");
        management.queueDelete(name);
        refused(AmqpException.AmqpEntityDoesNotExistException.class, () -> management.queueInfo(name));
    }

    void bindings() throws Exception {
        String first = fresh(), second = fresh(), key = "a b;c=/", queue = management.queue().exclusive(true).declare().name();
        management.exchange(first).type(Management.ExchangeType.DIRECT).declare();
        management.exchange(second).type(Management.ExchangeType.HEADERS).declare();
        management.binding().sourceExchange(first).destinationExchange(second).key(key).bind();
        for (String shop : List.of("north", "south")) management.binding().sourceExchange(second).destinationQueue(queue).argument("shop", shop).bind();
        management.unbind().sourceExchange(second).destinationQueue(queue).argument("shop", "south").unbind();
        var publisher = connection.publisherBuilder().exchange(first).key(key).build();
        equal(send(publisher, publisher.message().property("shop", "north")), Publisher.Status.ACCEPTED, "the outcome for the binding that stays");
        equal(send(publisher, publisher.message().property("shop", "south")), Publisher.Status.RELEASED, "the outcome for the removed binding");
        management.unbind().sourceExchange(first).destinationExchange(second).key(key).unbind();
        equal(send(publisher, publisher.message().property("shop", "north")), Publisher.Status.RELEASED, "the outcome without bindings");
        management.exchangeDelete(first);
    }

    void outcomes() throws Exception {
        String queue = management.queue(fresh()).maxLength(1).overflowStrategy(Management.OverflowStrategy.REJECT_PUBLISH).declare().name();
        var relay = connection.publisherBuilder().build();
        equal(send(relay, relay.message().toAddress().queue(queue).message()), Publisher.Status.ACCEPTED, "the first outcome");
        equal(send(relay, relay.message().toAddress().queue(queue).message()), Publisher.Status.REJECTED, "the outcome at a full queue");
        equal(send(relay, relay.message().toAddress().exchange("amq.direct").key(fresh()).message()), Publisher.Status.RELEASED, "the outcome without a route");
    }

    void properties() throws Exception {
        String queue = queue();
        var publisher = to(queue);
        var id = UUID.randomUUID();
        byte[] body = new byte[1 << 20];
        new Random(1).nextBytes(body);
        send(publisher, publisher.message(body).messageId(id).subject("tea").groupId("north").creationTime(1234).priority((byte) 7)
                .property("count", (short) 3).annotation("x-tag", "a"));
        listen(queue).build();
        Message m = next().message;
        equal(Arrays.equals(m.body(), body), true, "whether the body is the same");
        equal(List.of(m.messageId(), m.subject(), m.groupId(), m.creationTime(), m.priority(), m.property("count"), m.annotation("x-tag"), m.annotation("x-routing-key")),
                List.of(id, "tea", "north", 1234L, (byte) 7, (short) 3, "a", queue), "the properties");
    }

    void deadLetters() throws Exception {
        String dead = queue();
        String queue = management.queue(fresh()).type(Management.QueueType.QUORUM).deadLetterExchange("").deadLetterRoutingKey(dead).declare().name();
        var publisher = to(queue);
        send(publisher, publisher.message().subject("tea"));
        listen(queue).build();
        listen(dead).build();
        next().context.requeue();
        Delivery again = next();
        equal(again.message.firstAcquirer(), false, "first-acquirer of the requeued message");
        again.context.discard(Map.of("x-opt-why", "cold"));
        Message letter = next().message;
        var death = (Map<?, ?>) ((Object[]) letter.annotation("x-opt-deaths"))[0];
        equal(Arrays.asList(letter.subject(), letter.annotation("x-opt-why"), letter.annotation("x-first-death-reason"), death.containsValue(queue)),
                List.of("tea", "cold", "rejected", true), "the dead letter");
    }

    void pause() throws Exception {
        String queue = queue();
        var consumer = listen(queue).build();
        consumer.pause();
        send(to(queue), "later");
        equal(management.queueInfo(queue).messageCount(), 1L, "the number of waiting messages");
        consumer.unpause();
        hear("later");
    }

    void stream() throws Exception {
        String queue = management.queue(fresh()).type(Management.QueueType.STREAM).declare().name();
        var publisher = to(queue);
        for (int i = 0; i < 5; i++) send(publisher, "event " + i);
        listen(queue).stream().offset(3).builder().build();
        equal(hear("event 3").annotation("x-stream-offset"), 3L, "the offset");
        hear("event 4");
    }

    void requester() throws Exception {
        String queue = queue();
        connection.responderBuilder().requestQueue(queue)
                .handler((context, request) -> context.message(new String(request.body()).toUpperCase().getBytes())).build();
        var requester = connection.requesterBuilder().requestAddress().queue(queue).requester().build();
        equal(new String(requester.publish(requester.message("tea".getBytes())).get(PATIENCE, TimeUnit.SECONDS).body()), "TEA", "the answer");
    }

    void missing() throws Exception {
        var missing = AmqpException.AmqpEntityDoesNotExistException.class;
        refused(missing, () -> connection.publisherBuilder().exchange(fresh()).build());
        refused(missing, () -> to(fresh()));
        refused(missing, () -> listen(fresh()).build());
        equal(send(to(queue()), "still there"), Publisher.Status.ACCEPTED, "the outcome");
    }

    static String fresh() {
        return System.getenv("NAME_PREFIX") + ".rabbit-java." + names++;
    }

    String queue() {
        return management.queue(fresh()).declare().name();
    }

    Publisher to(String queue) {
        return connection.publisherBuilder().queue(queue).build();
    }

    static Publisher.Status send(Publisher publisher, String text) throws Exception {
        return send(publisher, publisher.message(text.getBytes()));
    }

    static Publisher.Status send(Publisher publisher, Message m) throws Exception {
        var outcome = new CompletableFuture<Publisher.Status>();
        publisher.publish(m.body() == null ? m.body(new byte[1]) : m, context -> outcome.complete(context.status()));
        return outcome.get(PATIENCE, TimeUnit.SECONDS);
    }

    ConsumerBuilder listen(String queue) {
        return connection.consumerBuilder().queue(queue).messageHandler((context, m) -> heard.add(new Delivery(context, m)));
    }

    Delivery next() throws InterruptedException {
        return Objects.requireNonNull(heard.poll(PATIENCE, TimeUnit.SECONDS), "no message has come");
    }

    Message hear(String want) throws InterruptedException {
        Delivery d = next();
        d.context.accept();
        equal(new String(d.message.body()), want, "the message");
        return d.message;
    }

    static void refused(Class<? extends Exception> kind, Runnable action) {
        try {
            action.run();
        } catch (RuntimeException e) {
            if (kind.isInstance(e)) return;
            throw e;
        }
        throw new AssertionError("there was no " + kind.getSimpleName());
    }

    static void equal(Object got, Object want, String what) {
        if (!Objects.equals(got, want)) throw new AssertionError(what + " is " + got + ", want " + want);
    }
}
