import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;

import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Writes the numbers from 0 with Flink's exactly-once sink, in a MiniCluster. The first process hangs
 * between a checkpoint and its commit. The next one resumes from that checkpoint.
 *
 * <p>Arguments: the broker's address, the topic, how many numbers, and a folder for checkpoints.
 */
public class Numbers {
    public static void main(String[] args) throws Exception {
        Configuration settings = Configuration.fromMap(Map.of(
            "execution.checkpointing.interval", "500ms",
            "execution.checkpointing.dir", Path.of(args[3]).toUri().toString(),
            "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
            "restart-strategy.type", "fixed-delay",
            "restart-strategy.fixed-delay.attempts", "1000",
            "rest.bind-address", "127.0.0.1",
            "jobmanager.bind-host", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1"));
        Optional<Path> stored = checkpoint(args[3], "chk-");
        stored.ifPresent(p -> settings.setString("execution.state-recovery.path", p.toUri().toString()));

        KafkaSink<String> sink = KafkaSink.<String>builder()
            .setBootstrapServers(args[0])
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic(args[1]).setValueSerializationSchema(new SimpleStringSchema()).build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("numbers")
            .setProperty("transaction.timeout.ms", "900000")
            .build();
        DataGeneratorSource<Long> source =
            new DataGeneratorSource<>(n -> n, Long.parseLong(args[2]), RateLimiterStrategy.perSecond(200), Types.LONG);

        StreamExecutionEnvironment env = StreamExecutionEnvironment.createLocalEnvironment(1, settings);
        env.fromSource(source, WatermarkStrategy.noWatermarks(), "numbers")
            .map(new Hang(args[3], stored.isEmpty()))
            .sinkTo(sink);
        env.execute();
        System.out.println("the job has finished");
        Thread.currentThread().join();
    }

    /** Finds a complete checkpoint whose name begins so. Flink retains only the newest. */
    static Optional<Path> checkpoint(String folder, String name) throws IOException {
        try (Stream<Path> files = Files.walk(Path.of(folder))) {
            return files.filter(p -> p.endsWith("_metadata")).map(Path::getParent)
                .filter(p -> p.getFileName().toString().startsWith(name)).findAny();
        }
    }

    /** Keeps the task's thread, which would commit, from the first record after a checkpoint with records. */
    static class Hang implements MapFunction<Long, String>, CheckpointedFunction {
        private final String folder;
        private final boolean hangs;
        private boolean hasWritten;
        private long flushed;

        Hang(String folder, boolean hangs) {
            this.folder = folder;
            this.hangs = hangs;
        }

        @Override
        public String map(Long n) throws Exception {
            if (hangs && flushed > 0) {
                while (!isStored()) {
                    Thread.sleep(50);
                }
                System.out.println("the checkpoint has " + n + " records");
                Thread.currentThread().join();
            }
            hasWritten = true;
            return n.toString();
        }

        private boolean isStored() throws IOException {
            try {
                return checkpoint(folder, "chk-" + flushed).isPresent();
            } catch (java.io.UncheckedIOException e) { // Flink has renamed or removed a file meanwhile
                return false;
            }
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            if (hasWritten) {
                flushed = context.getCheckpointId();
            }
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}
    }
}
