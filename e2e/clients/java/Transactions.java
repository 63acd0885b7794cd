import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.regex.Pattern;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.tools.*;

/** Kafka's Java client with transactions, Kafka Streams, and the admin scripts, all in one JVM. */
public class Transactions {
    static final String ADDRESS = System.getenv("KAFKA_ADDRESS");
    static final AtomicInteger names = new AtomicInteger();
    static final Admin admin = Admin.create(Map.of("bootstrap.servers", ADDRESS));
    static final PrintStream report = System.out;
    static Path scratch;

    interface Step { void run() throws Exception; }
    interface Tool { void main(String[] args) throws Exception; }

    public static void main(String[] wanted) throws Exception {
        var checks = new LinkedHashMap<String, Step>();
        checks.put("records and offsets are committed together, and aborted ones are not read", Transactions::commitAndAbort);
        checks.put("a second producer with the id fences the first, and aborts its transaction", Transactions::fencing);
        checks.put("Streams counts by groupBy exactly once, though a thread fails and restores its store", Transactions::streams);
        checks.put("kafka-transactions lists, describes and terminates an open transaction", Transactions::transactionsTool);
        checks.put("kafka-configs sets a quota, and the producer is throttled", Transactions::quotas);
        checks.put("kafka-configs changes a topic and a broker; kafka-features refuses what it cannot do", Transactions::configs);
        checks.put("kafka-topics adds partitions, refuses fewer, and describes them in pages", Transactions::partitions);
        scratch = Files.createTempDirectory("kafka-checks");
        Exit.setExitProcedure((status, message) -> {
            if (status != 0) System.out.println("exit status " + status);
        });
        int status = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try {
                check.getValue().run();
                report.println("ok " + check.getKey());
            } catch (Exception | AssertionError e) {
                status = 1;
                report.println("FAIL " + check.getKey() + ": " + (e + ", " + e.getCause()).replace('\n', ' '));
            }
        }
        Utils.delete(scratch.toFile());
        System.exit(status);
    }

    static void commitAndAbort() throws Exception {
        String topic = topic(), group = fresh();
        var partition = new TopicPartition(topic, 0);
        try (var producer = transactional(fresh()); var member = consumer(group, "read_committed")) {
            for (String value : List.of("first", "aborted", "third", "aborted too")) {
                write(producer, topic, value);
                producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(0, value)), member.groupMetadata());
                if (value.startsWith("aborted")) producer.abortTransaction();
                else producer.commitTransaction();
            }
            equal(member.committed(Set.of(partition)).get(partition).metadata(), "third");
            write(producer, topic, "open");
            equal(read(topic, "read_committed", 2), List.of("first", "third"));
            equal(read(topic, "read_uncommitted", 5), List.of("first", "aborted", "third", "aborted too", "open"));
        }
    }

    static void fencing() throws Exception {
        String topic = topic(), id = fresh();
        try (var first = transactional(id)) {
            write(first, topic, "fenced");
            try (var second = transactional(id)) {
                write(second, topic, "second");
                second.commitTransaction();
            }
            expect(ProducerFencedException.class, first::commitTransaction);
        }
        equal(read(topic, "read_committed", 1), List.of("second"));
        try (var patient = producer(Map.of("transactional.id", fresh(), "transaction.timeout.ms", 3_600_000))) {
            expect(KafkaException.class, patient::initTransactions);
        }
    }

    static void streams() throws Exception {
        String in = topic(), out = topic();
        var seen = new AtomicInteger();
        var builder = new StreamsBuilder();
        builder.<String, String>stream(in).groupBy((key, word) -> word).count().toStream().mapValues((word, count) -> {
            if (seen.incrementAndGet() == 150) throw new IllegalStateException("the planned failure");
            return word + " " + count;
        }).to(out);
        var settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", ADDRESS, "application.id", fresh(), "state.dir", scratch.toString(),
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", 0, "group.instance.id", "only",
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            "session.timeout.ms", 6000, "heartbeat.interval.ms", 200));
        List<String> want = new ArrayList<>();
        try (var streams = new KafkaStreams(builder.build(), settings); var producer = producer(Map.of())) {
            streams.setUncaughtExceptionHandler(e -> StreamThreadExceptionResponse.REPLACE_THREAD);
            streams.start();
            for (int round = 0; round < 2; round++) { // the first is committed before the failure
                for (int i = 0; i < 100; i++) {
                    producer.send(new ProducerRecord<>(in, "word" + want.size() % 7));
                    want.add("word" + want.size() % 7 + " " + (want.size() / 7 + 1));
                }
                equal(read(out, "read_committed", want.size()), want);
            }
        }
        equal(seen.get() > want.size(), true);
    }

    static void transactionsTool() throws Exception {
        String topic = topic(), id = fresh();
        try (var producer = transactional(id)) {
            write(producer, topic, "open");
            says(id + ".*Ongoing", TransactionsCommand::main, "list");
            says("Ongoing.*" + topic + "-0", TransactionsCommand::main, "describe", "--transactional-id", id);
            says("\\d{13}\\s+0\\s", TransactionsCommand::main, "describe-producers", "--topic", topic, "--partition", "0");
            run(TransactionsCommand::main, "forceTerminateTransaction", "--transactionalId", id);
            expect(KafkaException.class, producer::commitTransaction);
        }
    }

    static void quotas() throws Exception {
        String topic = topic(), client = fresh();
        Tool configs = ConfigCommand::main;
        says("Completed", configs, "--alter", "--client", client, "--add-config", "producer_byte_rate=10000");
        says("producer_byte_rate=10000", configs, "--describe", "--client", client);
        try (var producer = producer(Map.of("client.id", client))) {
            producer.send(new ProducerRecord<>(topic, "x".repeat(200_000))).get();
            equal(producer.metrics().values().stream()
                .anyMatch(m -> m.metricName().name().equals("produce-throttle-time-max") && (double) m.metricValue() > 0), true);
        }
        says("Completed", configs, "--alter", "--client", client, "--delete-config", "producer_byte_rate");
        says("\\A\\s*\\z", configs, "--describe", "--client", client);
    }

    static void configs() throws Exception {
        String topic = topic(), broker = admin.describeCluster().nodes().get().iterator().next().idString();
        Tool configs = ConfigCommand::main;
        says("Completed", configs, "--alter", "--topic", topic, "--add-config", "retention.ms=5000,cleanup.policy=[compact,delete]");
        says("retention.ms=5000 .*DYNAMIC_TOPIC_CONFIG:retention.ms=5000", configs, "--describe", "--topic", topic);
        says("Completed", configs, "--alter", "--topic", topic, "--delete-config", "retention.ms");
        says(" retention.ms=604800000 ", configs, "--describe", "--all", "--topic", topic);
        says("Completed", configs, "--alter", "--broker", broker, "--add-config", "log.cleaner.backoff.ms=900");
        says("log.cleaner.backoff.ms=900 ", configs, "--describe", "--broker", broker);
        says("Completed", configs, "--alter", "--broker", broker, "--delete-config", "log.cleaner.backoff.ms");
        says("InvalidRequestException", configs, "--alter", "--broker", broker, "--add-config", "socket.request.max.bytes=1000");
        says("upgraded to 2", FeatureCommand::main, "upgrade", "--feature", "transaction.version=2");
        says("Could not upgrade", FeatureCommand::main, "upgrade", "--feature", "transaction.version=9");
    }

    static void partitions() throws Exception {
        String topic = topic();
        run(TopicCommand::main, "--alter", "--topic", topic, "--partitions", "5");
        says("(?s)Partition: 0.*Partition: 2.*Partition: 4", TopicCommand::main, "--describe", "--topic", topic, "--partition-size-limit-per-response", "2");
        expect(InvalidPartitionsException.class, () -> admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(4))).all().get());
        try (var producer = producer(Map.of())) {
            equal(producer.send(new ProducerRecord<>(topic, 4, null, "x")).get().partition(), 4);
        }
    }

    static String fresh() {
        return System.getenv("NAME_PREFIX") + ".java" + ProcessHandle.current().pid() + "." + names.incrementAndGet();
    }

    static String topic() throws Exception {
        String name = fresh();
        admin.createTopics(List.of(new NewTopic(name, 1, (short) 1))).all().get();
        return name;
    }

    static KafkaProducer<String, String> producer(Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.put("bootstrap.servers", ADDRESS);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static KafkaProducer<String, String> transactional(String id) {
        var producer = producer(Map.of("transactional.id", id));
        producer.initTransactions();
        return producer;
    }

    /** Begins a transaction with one record. */
    static void write(KafkaProducer<String, String> producer, String topic, String value) throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, value)).get();
    }

    static KafkaConsumer<String, String> consumer(String group, String isolation) {
        return new KafkaConsumer<>(Map.of("bootstrap.servers", ADDRESS, "group.id", group, "isolation.level", isolation,
            "auto.offset.reset", "earliest", "enable.auto.commit", false), new StringDeserializer(), new StringDeserializer());
    }

    /** Reads a topic from its start, until at least so many records have come. */
    static List<String> read(String topic, String isolation, int count) {
        List<String> values = new ArrayList<>();
        try (var consumer = consumer(fresh(), isolation)) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            for (long end = System.nanoTime() + 120_000_000_000L; values.size() < count && System.nanoTime() < end; ) {
                consumer.poll(Duration.ofMillis(200)).forEach(r -> values.add(r.value()));
            }
        }
        return values;
    }

    /** Runs the main class of a script, and returns what it has printed. */
    static String run(Tool tool, String... args) throws Exception {
        List<String> all = new ArrayList<>(List.of("--bootstrap-server", ADDRESS));
        if (System.getenv("POLYLOG") != null) { // once other checks have stored users, the scripts must log in
            all.addAll(List.of("--command-config", Files.writeString(scratch.resolve("admin.properties"), """
                security.protocol=SASL_PLAINTEXT
                sasl.mechanism=PLAIN
                sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="guest" password="guest";
                """).toString()));
        }
        all.addAll(List.of(args));
        PrintStream errors = System.err;
        printed.reset();
        System.setOut(capture);
        System.setErr(capture);
        try {
            tool.main(all.toArray(String[]::new));
        } finally {
            System.setErr(errors);
        }
        return printed.toString();
    }

    // Scala keeps the first System.out that it sees, so all scripts print to the same stream.
    static final ByteArrayOutputStream printed = new ByteArrayOutputStream();
    static final PrintStream capture = new PrintStream(printed, true);

    /** Runs a script until it prints the pattern: Kafka's brokers learn of a change a moment later. */
    static void says(String pattern, Tool tool, String... args) throws Exception {
        for (int tries = 1; !Pattern.compile(pattern).matcher(run(tool, args)).find(); tries++) {
            if (tries == 10) throw new AssertionError(String.join(" ", args) + " prints no " + pattern + ": " + printed);
            Thread.sleep(100L * tries);
        }
    }

    static void expect(Class<? extends Exception> kind, Step step) throws Exception {
        try {
            step.run();
        } catch (Exception e) {
            if (kind.isInstance(e) || kind.isInstance(e.getCause())) return;
            throw e;
        }
        throw new AssertionError("there was no " + kind.getSimpleName());
    }

    static void equal(Object got, Object want) {
        if (!got.equals(want)) throw new AssertionError("got " + got + ", want " + want);
    }
}
