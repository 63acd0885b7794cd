// Drain ADDRESS QUEUE JOBS has two share consumers finish the jobs of a queue. They release every
// 25th job at its first delivery. It prints the jobs a second, including the time to join.
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public class Drain {
    public static void main(String[] args) throws Exception {
        var left = new AtomicLong(Long.parseLong(args[2]));
        var ended = new AtomicLong();
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", args[1], "share.acknowledgement.mode", "explicit");
        Runnable work = () -> {
            try (var member = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                member.subscribe(List.of(args[1]));
                while (left.get() > 0) {
                    long done = 0;
                    for (var job : member.poll(Duration.ofMillis(100))) {
                        boolean fails = job.offset() % 25 == 0 && job.deliveryCount().get() == 1;
                        member.acknowledge(job, fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                        done += fails ? 0 : 1;
                    }
                    if (left.addAndGet(-done) <= 0) ended.compareAndSet(0, System.nanoTime());
                }
            }
        };
        long began = System.nanoTime();
        var other = new Thread(work);
        other.start();
        work.run();
        other.join();
        System.out.println(Long.parseLong(args[2]) * 1e9 / (ended.get() - began));
    }
}
