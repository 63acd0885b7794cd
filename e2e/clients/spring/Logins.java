// The Java clients of RabbitMQ and Kafka over TLS, with passwords, a certificate and tokens.

import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.DefaultSaslConfig;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Logins {
    static final Map<String, String> ENV = System.getenv();
    static final String BODY = "secret".repeat(10_000);
    static boolean failed;

    /** Reports whether a round trip brings the body back. */
    static void check(String what, Callable<String> roundTrip) {
        try {
            if (!BODY.equals(roundTrip.call())) throw new AssertionError("another body came back");
            System.out.println("ok " + what);
        } catch (Exception | AssertionError e) {
            failed = true;
            System.out.println("FAIL " + what + ": " + (e + ", " + e.getCause()).replace('\n', ' '));
        }
    }

    static Map<String, Object> tls(boolean withCertificate) throws Exception {
        var settings = new HashMap<String, Object>(Map.of(
            "bootstrap.servers", ENV.get("KAFKA_ADDRESS"), "security.protocol", "SSL",
            "ssl.truststore.type", "PEM", "ssl.truststore.location", ENV.get("TLS_CA"),
            "key.serializer", StringSerializer.class, "value.serializer", StringSerializer.class,
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
        if (withCertificate) {
            settings.put("ssl.keystore.type", "PEM");
            settings.put("ssl.keystore.certificate.chain", Files.readString(Path.of(ENV.get("TLS_CERT"))));
            settings.put("ssl.keystore.key", Files.readString(Path.of(ENV.get("TLS_KEY"))));
        }
        return settings;
    }

    /** Logs in with the password, or with the certificate if the password is null. */
    static String amqp(String password) throws Exception {
        var pem = new DefaultSslEngineFactory(); // The JDK itself reads no key in PEM format.
        pem.configure(new ProducerConfig(tls(password == null)).values());
        var factory = new ConnectionFactory();
        factory.setUri("amqp://" + ENV.get("AMQP_ADDRESS"));
        factory.useSslProtocol(pem.sslContext());
        factory.enableHostnameVerification();
        factory.setUsername("alice");
        if (password == null) factory.setSaslConfig(DefaultSaslConfig.EXTERNAL);
        else factory.setPassword(password);
        try (var connection = factory.newConnection(); var channel = connection.createChannel()) {
            String queue = channel.queueDeclare().getQueue();
            channel.confirmSelect();
            channel.basicPublish("", queue, null, BODY.getBytes());
            channel.waitForConfirmsOrDie(30_000);
            return new String(channel.basicGet(queue, true).getBody());
        }
    }

    static String kafka(Map<String, Object> settings) throws Exception {
        var partition = new TopicPartition("logins-" + UUID.randomUUID(), 0);
        try (var producer = new KafkaProducer<String, String>(settings); var consumer = new KafkaConsumer<String, String>(settings)) {
            producer.send(new ProducerRecord<>(partition.topic(), BODY)).get();
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            return consumer.poll(Duration.ofSeconds(30)).iterator().next().value();
        }
    }

    static Map<String, Object> sasl(String mechanism, String module) throws Exception {
        var settings = tls(false);
        settings.put("security.protocol", "SASL_SSL");
        settings.put("sasl.mechanism", mechanism);
        settings.put("sasl.jaas.config", "org.apache.kafka.common.security." + module + ";");
        return settings;
    }

    public static void main(String[] args) {
        String user = " required username=\"alice\" password=\"" + ENV.get("PASSWORD") + "\"";
        check("amqp-client: a password", () -> amqp(ENV.get("PASSWORD")));
        check("amqp-client: EXTERNAL", () -> amqp(null));
        check("amqp-client: a token", () -> amqp(ENV.get("TOKEN")));
        check("kafka-clients: PLAIN", () -> kafka(sasl("PLAIN", "plain.PlainLoginModule" + user)));
        check("kafka-clients: SCRAM-SHA-256", () -> kafka(sasl("SCRAM-SHA-256", "scram.ScramLoginModule" + user)));
        check("kafka-clients: a certificate", () -> kafka(tls(true)));
        System.exit(failed ? 1 : 0);
    }
}
