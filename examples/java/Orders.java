import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.Channel;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Publishes three orders by AMQP, works them off the queue, and reads the same three with Kafka. */
public class Orders {
    static final String AMQP = System.getenv().getOrDefault("AMQP_ADDRESS", "127.0.0.1:5672");
    static final String KAFKA = System.getenv().getOrDefault("KAFKA_ADDRESS", "127.0.0.1:9092");
    static final String QUEUE = "java-orders";
    static final List<String> ORDERS = List.of("tea", "milk", "bread");

    public static void main(String[] args) throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri("amqp://guest:guest@" + AMQP);
        try (var connection = factory.newConnection(); var channel = connection.createChannel()) {
            // Without this argument an acknowledgement would delete the record before Kafka reads it.
            channel.queueDeclare(QUEUE, true, false, false, Map.of("x-ack-policy", "retain"));
            publish(channel);
            work(channel);
        }
        audit();
    }

    static void publish(Channel channel) throws Exception {
        channel.confirmSelect();
        for (String order : ORDERS) {
            channel.basicPublish("", QUEUE, MessageProperties.PERSISTENT_TEXT_PLAIN, order.getBytes(UTF_8));
            channel.waitForConfirmsOrDie();
            System.out.println("published " + order);
        }
    }

    static void work(Channel channel) throws Exception {
        var left = new CountDownLatch(ORDERS.size());
        channel.basicQos(10);
        channel.basicConsume(QUEUE, false, (tag, delivery) -> {
            System.out.println("worked " + new String(delivery.getBody(), UTF_8));
            // Only after the work, so that a crash loses nothing.
            channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
            left.countDown();
        }, tag -> System.err.println("the broker has cancelled the consumer"));
        left.await();
    }

    static void audit() {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", KAFKA, "group.id", "java-audit", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(QUEUE));
            for (int read = 0; read < ORDERS.size(); ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println("audited " + record.value() + " at offset " + record.offset());
                    read++;
                }
            }
            consumer.commitSync(); // the next run reads on from here
        }
    }
}
