import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.stream.Stream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.AclCommand;

/** Runs kafka-configs, kafka-acls and a producer with SCRAM in one JVM, and prints what they say. */
public class Security {
    static final String ADDRESS = System.getenv("KAFKA_ADDRESS");

    public static void main(String[] args) throws Exception {
        String user = args[0], topic = args[1];
        Exit.setExitProcedure((status, message) -> {
            if (status != 0) Runtime.getRuntime().halt(status);
        });
        org.apache.kafka.tools.ConfigCommand.main(asAdmin("--alter", "--user", user, "--add-config", "SCRAM-SHA-512=[password=secret]"));
        org.apache.kafka.tools.ConfigCommand.main(asAdmin("--describe", "--user", user));
        AclCommand.main(asAdmin("--add", "--allow-principal", "User:" + user, "--producer", "--topic", topic));
        AclCommand.main(asAdmin("--add", "--allow-principal", "User:" + user, "--operation", "Read", "--topic", topic + ".gone"));
        AclCommand.main(asAdmin("--remove", "--force", "--topic", topic + ".gone"));
        System.out.println("the ACLs:");
        AclCommand.main(asAdmin("--list", "--principal", "User:" + user));
        Properties p = new Properties();
        p.put("bootstrap.servers", ADDRESS);
        p.put("security.protocol", "SASL_PLAINTEXT");
        p.put("sasl.mechanism", "SCRAM-SHA-512");
        p.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"" + user + "\" password=\"secret\";");
        try (var producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer())) {
            for (String to : List.of(topic, topic + ".other")) {
                try {
                    System.out.println("stored at " + producer.send(new ProducerRecord<>(to, "x")).get());
                } catch (ExecutionException e) {
                    System.out.println("refused with " + e.getCause().getClass().getSimpleName());
                }
            }
        }
    }

    static String[] asAdmin(String... args) {
        return Stream.concat(Stream.of("--bootstrap-server", ADDRESS, "--command-config", "admin.properties"), Stream.of(args)).toArray(String[]::new);
    }
}
