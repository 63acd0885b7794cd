import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.*;

/**
 * A share consumer that fails some jobs, for e2e/faults. The argument names the brokers. It treats the numbers of the topic "jobs", and
 * reports them, as e2e/clients/python/failures.py does.
 */
public class Failures {
    public static void main(String[] args) {
        var settings = Map.<String, Object>of("bootstrap.servers", args[0], "group.id", "workers", "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("jobs"));
        var random = new Random();
        while (true) {
            var accepted = new ArrayList<ConsumerRecord<String, String>>();
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                int number = Integer.parseInt(record.value());
                if (number % 50 != 0 && number % 5 != 1 && random.nextInt(10) > 0) {
                    System.out.println("tried " + record.value());
                    consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                    accepted.add(record);
                } else {
                    consumer.acknowledge(record, number % 5 == 1 ? AcknowledgeType.REJECT : AcknowledgeType.RELEASE);
                }
            }
            consumer.commitSync().forEach((partition, error) -> {
                for (var record : accepted) {
                    if (record.partition() == partition.partition() && error.isEmpty()) System.out.println("java " + record.value());
                }
            });
        }
    }
}
