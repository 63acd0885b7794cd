import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

/**
 * Java clients that must go on through restarts and cuts, for e2e/faults. The argument names the brokers. Each client prints its name and
 * every number of the topic "in" that it has dealt with, or FAIL if it gives up. All timeouts and retries are the defaults.
 */
public class Outages {
    static final Duration POLL = Duration.ofMillis(200);
    static String brokers;

    interface Client { void run(String name) throws Exception; }

    public static void main(String[] args) {
        brokers = args[0];
        start("java-classic", name -> consume(name, "classic", false));
        start("java-consumer", name -> consume(name, "consumer", false));
        start("java-visitor", name -> consume(name, "classic", true));
        for (int i = 0; i < 3; i++) start("java-pipeline-" + i, Outages::copy);
    }

    static void start(String name, Client client) {
        new Thread(() -> {
            try {
                client.run(name);
            } catch (Exception e) {
                System.out.println("FAIL " + name + " " + e + ", " + e.getCause());
            }
        }).start();
    }

    static Consumer<String, String> subscribe(String group, Map<String, Object> more) {
        var settings = new HashMap<String, Object>(more);
        settings.putAll(Map.of("bootstrap.servers", brokers, "group.id", group));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("in"));
        return consumer;
    }

    /** A visitor makes way for a new consumer soon after its first record. */
    static void consume(String name, String protocol, boolean isVisitor) {
        while (true) {
            try (var consumer = subscribe(name, Map.of("group.protocol", protocol))) {
                for (long until = Long.MAX_VALUE; System.currentTimeMillis() < until; ) {
                    for (var record : consumer.poll(POLL)) {
                        System.out.println(name + " " + record.value());
                        if (isVisitor) until = Math.min(until, System.currentTimeMillis() + 500);
                    }
                }
            }
        }
    }

    /** Copies "in" to the topic of its name, exactly once. */
    static void copy(String name) throws InterruptedException {
        var consumer = subscribe(name, Map.of("enable.auto.commit", false, "isolation.level", "read_committed"));
        var producer = new KafkaProducer<>(
            Map.<String, Object>of("bootstrap.servers", brokers, "transactional.id", name), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        for (; ; Thread.sleep(POLL.toMillis())) {
            var batch = consumer.poll(POLL);
            if (batch.isEmpty()) continue;
            try {
                producer.beginTransaction();
                for (var record : batch) producer.send(new ProducerRecord<>(name, record.key(), record.value()));
                producer.sendOffsetsToTransaction(batch.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
                for (var record : batch) System.out.println(name + " " + record.value());
            } catch (ProducerFencedException | TimeoutException e) {
                throw e; // no outage here is long enough for these
            } catch (KafkaException e) {
                System.out.println("note " + name + " aborts: " + e + ", " + e.getCause());
                producer.abortTransaction();
                for (var partition : batch.partitions()) consumer.seek(partition, batch.records(partition).get(0).offset());
            }
        }
    }
}
