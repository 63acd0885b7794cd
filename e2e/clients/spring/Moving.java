import com.rabbitmq.client.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;

/** A Java service changes sides: Spring's KafkaAdmin, RabbitMQ's client and Kafka's. It reports as python/checks.py does. */
public class Moving {
    static final int PATIENCE = 60, MESSAGES = 900;
    static final String KAFKA = System.getenv("KAFKA_ADDRESS");

    interface Check {
        void run(Channel channel, String queue) throws Exception;
    }

    public static void main(String[] wanted) throws Exception {
        var checks = new LinkedHashMap<String, Check>();
        checks.put("KafkaAdmin gives an existing queue its 6 partitions", Moving::partitions);
        checks.put("a worker and a KafkaConsumer handle each message once, in order", Moving::thereAndBack);
        var factory = new ConnectionFactory();
        factory.setUri("amqp://" + System.getenv("AMQP_ADDRESS"));
        int status = 0, number = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try (var connection = factory.newConnection()) {
                var channel = connection.createChannel();
                var queue = channel.queueDeclare(System.getenv("NAME_PREFIX") + ".moving." + number++, true, false, false, null).getQueue();
                check.getValue().run(channel, queue);
                System.out.println("ok " + check.getKey());
            } catch (Exception | AssertionError e) {
                status = 1;
                System.out.println("FAIL " + check.getKey() + ": " + e.toString().replace('\n', ' '));
            }
        }
        System.exit(status);
    }

    static void partitions(Channel channel, String queue) {
        var admin = new KafkaAdmin(Map.of("bootstrap.servers", KAFKA));
        admin.createOrModifyTopics(TopicBuilder.name(queue).partitions(6).build());
        int partitions = admin.describeTopics(queue).get(queue).partitions().size();
        if (partitions != 6) throw new AssertionError("it has " + partitions);
    }

    static void thereAndBack(Channel channel, String queue) throws Exception {
        var handled = Collections.synchronizedList(new ArrayList<String>());
        channel.confirmSelect();
        channel.basicQos(20);
        channel.basicConsume(queue, false, (tag, d) -> {
            handled.add(new String(d.getBody()));
            channel.basicAck(d.getEnvelope().getDeliveryTag(), false);
        }, tag -> {});
        publish(channel, queue, 0, MESSAGES / 3);
        move(queue, "-to-group");
        publish(channel, queue, MESSAGES / 3, MESSAGES);
        var settings = Map.<String, Object>of("bootstrap.servers", KAFKA, "group.id", queue, "max.poll.records", 50);
        try (var member = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            member.subscribe(List.of(queue));
            until("the group", () -> {
                member.poll(Duration.ofMillis(100)).forEach(r -> handled.add(r.value()));
                return handled.size() >= 2 * MESSAGES / 3;
            });
        }
        move(queue, "-from-group");
        until("the worker", () -> handled.size() >= MESSAGES);
        for (int i = 0; i < handled.size(); i++) {
            if (!handled.get(i).equals("order " + i)) throw new AssertionError("message " + i + " is " + handled.get(i));
        }
    }

    static void publish(Channel channel, String queue, int from, int to) throws Exception {
        for (int i = from; i < to; i++) channel.basicPublish("", queue, null, ("order " + i).getBytes());
        channel.waitForConfirmsOrDie(PATIENCE * 1000);
    }

    /** The group has the queue's name. */
    static void move(String queue, String direction) throws Exception {
        var command = new ProcessBuilder(System.getenv("POLYLOG"), "move", queue, direction, queue, "-http", System.getenv("HTTP_ADDRESS"))
            .redirectErrorStream(true).start();
        var said = new String(command.getInputStream().readAllBytes());
        if (command.waitFor() != 0) throw new AssertionError(said);
    }

    static void until(String what, Callable<Boolean> done) throws Exception {
        for (long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE); !done.call(); Thread.sleep(1)) {
            if (System.nanoTime() > end) throw new AssertionError("waited " + PATIENCE + " s for " + what);
        }
    }
}
