import java.time.*;
import java.time.temporal.ChronoUnit;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Everyday BROKERS TOPIC RATE: a producer and a consumer of Kafka's. runKafkaClient in ../everyday_loads.go reads what it prints. */
public class Everyday {
    static final Queue<String> LINES = new ConcurrentLinkedQueue<>();
    static final CountDownLatch JOINED = new CountDownLatch(1);
    static final String PADDING = " ".repeat(200 - 16);
    static volatile boolean stopped;

    interface Work {
        void run() throws Exception;
    }

    public static void main(String[] args) throws Exception {
        start(() -> produce(args[0], args[1], Integer.parseInt(args[2])));
        start(() -> consume(args[0], args[1]));
        start(() -> {
            System.in.readAllBytes();
            stopped = true;
        });
        while (true) {
            Thread.sleep(50);
            var text = new StringBuilder();
            for (String line; (line = LINES.poll()) != null; ) text.append(line).append('\n');
            System.out.print(text);
            System.out.flush();
        }
    }

    static void start(Work work) {
        new Thread(() -> {
            try {
                work.run();
            } catch (Exception e) {
                fail(e);
            }
        }).start();
    }

    static void fail(Exception e) {
        e.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    static void produce(String brokers, String topic, int rate) throws Exception {
        var producer = new KafkaProducer<>(Map.of("bootstrap.servers", brokers), new StringSerializer(), new StringSerializer());
        send(producer, topic, 0, now());
        JOINED.await(); // no backlog grows while the consumer joins its group
        long began = now(), sent = 1;
        for (; !stopped; sent++) {
            long due = began + sent * 1_000_000 / rate;
            if (due > now()) {
                LockSupport.parkNanos(1000 * (due - now()));
                due = now(); // a late timer is not the broker's doing
            }
            send(producer, topic, sent, due);
        }
        LINES.add("sent " + sent + " 0");
    }

    static void send(Producer<String, String> producer, String topic, long number, long due) {
        producer.send(new ProducerRecord<>(topic, Long.toString(number), due + PADDING), (stored, e) -> {
            if (e != null) fail(e);
            LINES.add("confirmed " + due + " " + now());
        });
    }

    static void consume(String brokers, String topic) {
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "group.id", topic, "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                LINES.add("delivered " + record.value().strip() + " " + now());
                JOINED.countDown();
            }
        }
    }
}
