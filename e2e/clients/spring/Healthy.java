// A Spring application in which nothing fails, for python/healthy.py. For each line of its input it
// does one round of work, and prints "done".

import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;

public class Healthy {
    public static void main(String[] args) throws Exception {
        var connections = new CachingConnectionFactory();
        connections.setAddresses(System.getenv("AMQP_ADDRESS"));
        var admin = new RabbitAdmin(connections);
        var rabbit = new RabbitTemplate(connections);
        rabbit.setReplyTimeout(60_000);
        admin.declareQueue(QueueBuilder.durable("orders").build());
        Map.of("orders.soon", 20, "orders.tomorrow", 86_400_000).forEach((name, ttl) ->
            admin.declareQueue(QueueBuilder.durable(name).ttl(ttl).deadLetterExchange("").deadLetterRoutingKey("orders").build()));
        var handled = new Semaphore(0);
        var workers = new SimpleMessageListenerContainer(connections);
        workers.setQueueNames("orders");
        workers.setMessageListener(m -> {
            if (m.getMessageProperties().getReplyTo() != null) rabbit.send("", m.getMessageProperties().getReplyTo(), m);
            handled.release();
        });
        workers.start();

        Map<String, Object> config = Map.of(
            "bootstrap.servers", System.getenv("KAFKA_ADDRESS"), "group.id", "billing", "auto.offset.reset", "earliest");
        var kafka = new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(config, new StringSerializer(), new StringSerializer()));
        var listening = new ContainerProperties("payments");
        listening.setMessageListener((MessageListener<String, String>) record -> handled.release());
        kafka.partitionsFor("payments");
        new KafkaMessageListenerContainer<>(
            new DefaultKafkaConsumerFactory<>(config, new StringDeserializer(), new StringDeserializer()), listening).start();

        for (var input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            rabbit.convertAndSend("orders.soon", "tea");
            rabbit.convertAndSend("orders.tomorrow", "tea");
            var reply = rabbit.convertSendAndReceive("orders", (Object) "done");
            kafka.send("payments", "payment-1", "paid").get();
            handled.acquire(3);
            System.out.println(reply);
        }
        System.exit(0);
    }
}
