import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.consumer.group.*;

/** Groups whose partitions the broker assigns, with Kafka's client and tools. It reports as python/checks.py does. */
public class Groups {
    static final Map<String, Object> BROKER = Map.of("bootstrap.servers", System.getenv("KAFKA_ADDRESS"));
    static final Admin ADMIN = Admin.create(BROKER);
    static final Duration POLL = Duration.ofMillis(50);
    static final int PARTITIONS = 4;

    interface Check {
        /** The name is that of a new topic, and is free for a group. */
        void run(String name) throws Exception;
    }

    public static void main(String[] wanted) throws Exception {
        var checks = new LinkedHashMap<String, Check>();
        checks.put("a live group moves to group.protocol=consumer and back, and reads each record once", Groups::migration);
        checks.put("a static member with a pattern commits in a transaction; kafka-consumer-groups shows it", Groups::transaction);
        checks.put("share consumers accept, release, reject and renew; kafka-share-groups shows and resets them", Groups::share);
        checks.put("a share group's failed records reach its dead-letter topic", Groups::deadLetters);
        var failed = new ArrayList<String>();
        int number = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try {
                var name = System.getenv("NAME_PREFIX") + "-groups-" + number++;
                ADMIN.createTopics(List.of(new NewTopic(name, PARTITIONS, (short) 1))).all().get();
                check.getValue().run(name);
                System.out.println("ok " + check.getKey());
            } catch (Exception | AssertionError e) {
                failed.add(check.getKey());
                System.out.println("FAIL " + check.getKey() + ": " + e.toString().replace('\n', ' '));
            }
        }
        System.exit(failed.size());
    }

    /** A member on its own thread, because a classic rebalance needs all members to poll. */
    static class Member extends Thread {
        final KafkaConsumer<String, String> consumer;
        final Collection<String> read;
        volatile int partitions;
        volatile boolean stopping;

        Member(String name, String protocol, Collection<String> read) {
            var settings = new HashMap<String, Object>(Map.of("group.protocol", protocol));
            if (protocol.equals("classic")) settings.put("heartbeat.interval.ms", 200);
            this.consumer = consumer(name, settings);
            this.read = read;
            consumer.subscribe(List.of(name));
            start();
        }

        public void run() {
            while (!stopping) {
                consumer.poll(POLL).forEach(r -> read.add(r.value()));
                partitions = consumer.assignment().size();
            }
            consumer.close();
        }

        void end() throws InterruptedException {
            stopping = true;
            join();
        }
    }

    static void migration(String name) throws Exception {
        var read = new ConcurrentLinkedQueue<String>();
        var old = new Member(name, "classic", read);
        work(name, GroupType.CLASSIC, read, old);
        var modern = new Member(name, "consumer", read);
        work(name, GroupType.CONSUMER, read, old, modern);
        modern.end();
        work(name, GroupType.CLASSIC, read, old);
        old.end();
        equal(read.size(), 3 * 40, "records read");
    }

    static void work(String name, GroupType type, Collection<String> read, Member... members) throws Exception {
        until("a stable group of type " + type, () -> {
            if (Arrays.stream(members).anyMatch(m -> m.partitions != PARTITIONS / members.length)) return false;
            var group = ADMIN.describeConsumerGroups(List.of(name)).all().get().get(name);
            return group.type() == type && group.groupState() == GroupState.STABLE;
        });
        int before = read.size();
        produce(name, 40);
        until("the records", () -> read.size() >= before + 40);
    }

    static void transaction(String name) throws Exception {
        produce(name, 8);
        try (var member = consumer(name, Map.of("group.protocol", "consumer", "group.instance.id", "first", "group.remote.assignor", "range", "enable.auto.commit", false));
             var producer = producer(Map.of("transactional.id", name))) {
            member.subscribe(new SubscriptionPattern(name + "|none"));
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            until("the records", () -> {
                offsets.putAll(member.poll(POLL).nextOffsets());
                return offsets.values().stream().mapToLong(OffsetAndMetadata::offset).sum() == 8;
            });
            producer.initTransactions();
            producer.beginTransaction();
            producer.sendOffsetsToTransaction(offsets, member.groupMetadata());
            producer.commitTransaction();
            equal(member.committed(offsets.keySet()), offsets, "committed offsets");
            var state = tool(ConsumerGroupCommand::main, "--describe", "--group", name, "--state");
            if (!state.matches("(?s).*range +Stable +1.*")) throw new AssertionError(state);
        }
    }

    static void share(String name) throws Exception {
        var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        ADMIN.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), List.of(earliest))).all().get();
        produce(name, 40);
        var verdicts = Map.of("job 1", AcknowledgeType.RELEASE, "job 2", AcknowledgeType.REJECT, "job 3", AcknowledgeType.RENEW);
        var counts = new HashMap<String, List<Integer>>();
        try (var one = sharer(name, "explicit"); var two = sharer(name, "explicit")) {
            until("the records", () -> {
                for (var member : List.of(one, two)) {
                    for (var r : member.poll(POLL)) {
                        var seen = counts.computeIfAbsent(r.value(), v -> new ArrayList<>());
                        seen.add((int) r.deliveryCount().get());
                        member.acknowledge(r, seen.size() > 1 ? AcknowledgeType.ACCEPT : verdicts.getOrDefault(r.value(), AcknowledgeType.ACCEPT));
                    }
                    member.commitSync().values().forEach(error -> equal(error, Optional.empty(), "the error of a commit"));
                }
                return counts.values().stream().mapToInt(List::size).sum() >= 42;
            });
            equal(List.of(counts.size(), counts.get("job 1"), counts.get("job 2"), counts.get("job 3")), List.of(40, List.of(1, 2), List.of(1), List.of(1, 1)), "deliveries");
            var members = tool(ShareGroupCommand::main, "--describe", "--group", name, "--members");
            equal(members.lines().filter(line -> line.matches(".* " + name + ":[0-3,]+ *")).count(), 2L, "members with partitions in " + members);
        }
        // Apache Kafka's start offsets may stay behind, so only the lag is checked.
        until("four partitions without lag", () -> tool(ShareGroupCommand::main, "--describe", "--group", name).lines().filter(line -> line.matches(".* [0-3] +\\d+ +0 *")).count() == 4);
        tool(ShareGroupCommand::main, "--reset-offsets", "--to-earliest", "--group", name, "--topic", name, "--execute");
        try (var again = sharer(name, "implicit")) {
            var read = new HashSet<String>();
            until("the records after the reset", () -> {
                again.poll(POLL).forEach(r -> read.add(r.value()));
                return read.size() == 40;
            });
        }
        tool(ShareGroupCommand::main, "--delete-offsets", "--group", name, "--topic", name);
        tool(ShareGroupCommand::main, "--delete", "--group", name);
        equal(tool(ShareGroupCommand::main, "--list").contains(name), false, "the deleted group is listed");
    }

    static void deadLetters(String name) throws Exception {
        var dead = "dlq." + name;
        ADMIN.createTopics(List.of(new NewTopic(dead, 2, (short) 1).configs(Map.of("errors.deadletterqueue.group.enable", "true")))).all().get();
        var settings = Map.of("share.auto.offset.reset", "earliest", "share.delivery.count.limit", "2",
            "errors.deadletterqueue.topic.name", dead, "errors.deadletterqueue.copy.record.enable", "true");
        var changes = settings.entrySet().stream().map(s -> new AlterConfigOp(new ConfigEntry(s.getKey(), s.getValue()), AlterConfigOp.OpType.SET)).toList();
        ADMIN.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), changes)).all().get();
        produce(name, PARTITIONS);
        var verdicts = Map.of("job 2", AcknowledgeType.REJECT, "job 3", AcknowledgeType.RELEASE);
        var letters = new TreeSet<String>();
        try (var member = sharer(name, "explicit"); var reader = consumer(name + "-letters", Map.of())) {
            reader.subscribe(List.of(dead));
            until("the dead letters", () -> {
                for (var r : member.poll(POLL)) member.acknowledge(r, verdicts.getOrDefault(r.value(), AcknowledgeType.ACCEPT));
                member.commitSync();
                for (var r : reader.poll(POLL)) {
                    var letter = new StringBuilder(r.value() + " in " + r.partition());
                    r.headers().forEach(h -> letter.append(" ").append(h.key().replace("__dlq.errors.", "")).append("=").append(new String(h.value())));
                    letters.add(letter.toString().replace(name, "N"));
                }
                return letters.size() >= 2;
            });
        }
        equal(List.copyOf(letters), List.of(
            "job 2 in 0 topic=N partition=2 offset=0 group=N delivery.count=1 message=Offset rejected by client.",
            "job 3 in 1 topic=N partition=3 offset=0 group=N delivery.count=2 message=Offset delivery count exceeded the threshold."), "the dead letters");
    }

    static KafkaShareConsumer<String, String> sharer(String name, String mode) {
        var settings = with(Map.of("group.id", name), Map.of("share.acknowledgement.mode", mode, "max.poll.records", 7));
        var member = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of(name));
        return member;
    }

    /** Runs a tool in this JVM, and returns what it prints. */
    static String tool(java.util.function.Consumer<String[]> main, String... arguments) {
        var all = new ArrayList<>(List.of("--bootstrap-server", System.getenv("KAFKA_ADDRESS")));
        all.addAll(List.of(arguments));
        var out = System.out;
        var printed = new ByteArrayOutputStream();
        Exit.setExitProcedure((status, message) -> equal(status, 0, "the status after " + printed));
        System.setOut(new PrintStream(printed));
        try {
            main.accept(all.toArray(String[]::new));
        } finally {
            System.setOut(out);
        }
        return printed.toString();
    }

    static Map<String, Object> with(Map<String, Object> settings, Map<String, Object> more) {
        var all = new HashMap<>(BROKER);
        all.putAll(settings);
        all.putAll(more);
        return all;
    }

    static KafkaConsumer<String, String> consumer(String group, Map<String, Object> settings) {
        return new KafkaConsumer<>(with(settings, Map.of("group.id", group, "auto.offset.reset", "earliest")), new StringDeserializer(), new StringDeserializer());
    }

    static KafkaProducer<String, String> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(with(settings, Map.of()), new StringSerializer(), new StringSerializer());
    }

    static void produce(String topic, int count) {
        try (var producer = producer(Map.of())) {
            for (int i = 0; i < count; i++) producer.send(new ProducerRecord<>(topic, i % PARTITIONS, null, "job " + i));
        }
    }

    static void equal(Object got, Object want, String what) {
        if (!got.equals(want)) throw new AssertionError(what + ": " + got + ", want " + want);
    }

    static void until(String what, Callable<Boolean> done) throws Exception {
        long end = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
        while (!done.call()) {
            if (System.nanoTime() > end) throw new AssertionError("waited a minute for " + what);
            Thread.sleep(20);
        }
    }
}
