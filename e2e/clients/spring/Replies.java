import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.*;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.annotation.*;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.core.*;
import org.springframework.context.annotation.*;
import org.springframework.kafka.annotation.*;
import org.springframework.kafka.config.*;
import org.springframework.kafka.core.*;
import org.springframework.kafka.requestreply.ReplyingKafkaTemplate;
import org.springframework.messaging.handler.annotation.SendTo;

/** Spring's callers and servers answer those of other protocols. It reports as python/checks.py does. */
public class Replies {
    static final int PATIENCE = 60;
    static final String PREFIX = System.getenv("NAME_PREFIX") + ".replies.";
    static final Map<String, Object> KAFKA = Map.of("bootstrap.servers", System.getenv("KAFKA_ADDRESS"), "auto.offset.reset", "earliest");
    static final CachingConnectionFactory RABBIT = new CachingConnectionFactory(java.net.URI.create("amqp://" + System.getenv("AMQP_ADDRESS")));
    static final ProducerFactory<String, String> PRODUCERS = new DefaultKafkaProducerFactory<>(KAFKA, new StringSerializer(), new StringSerializer());

    @EnableRabbit
    @EnableKafka
    public static class Servers {
        @Bean
        static SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory() {
            var factory = new SimpleRabbitListenerContainerFactory();
            factory.setConnectionFactory(RABBIT);
            return factory;
        }

        @Bean
        static SimpleRabbitListenerContainerFactory unsplit() {
            var factory = rabbitListenerContainerFactory();
            factory.setAfterReceivePostProcessors(m -> {
                var p = m.getMessageProperties();
                if (p.getReplyTo() != null) p.setReplyTo("/" + p.getReplyTo());
                return m;
            });
            return factory;
        }

        @Bean
        static ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
            var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
            factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(KAFKA, new StringDeserializer(), new StringDeserializer()));
            factory.setReplyTemplate(new KafkaTemplate<>(PRODUCERS));
            factory.setReplyHeadersConfigurer((name, value) -> name.equals("reply-to") || name.equals("correlation-id"));
            return factory;
        }

        @RabbitListener(queues = "${NAME_PREFIX}.replies.amqp")
        @RabbitListener(queues = "${NAME_PREFIX}.replies.unsplit", containerFactory = "unsplit")
        public String byAMQP(org.springframework.amqp.core.Message request) {
            return "re: " + new String(request.getBody());
        }

        @KafkaListener(topics = "${NAME_PREFIX}.replies.kafka", groupId = "${NAME_PREFIX}.replies.servers")
        @SendTo("${NAME_PREFIX}.replies.routed")
        public String byKafka(String request) {
            return "re: " + request;
        }
    }

    public static void main(String[] wanted) throws Exception {
        var checks = new LinkedHashMap<String, Callable<String>>();
        checks.put("a RabbitListener answers an MQTT caller", () -> askByMQTT("amqp"));
        checks.put("a RabbitListener that splits no reply-to outlives a caller that has left", () -> {
            new RabbitTemplate(RABBIT).convertAndSend(PREFIX + "unsplit", (Object) "jam", m -> {
                m.getMessageProperties().setReplyTo("has/left");
                return m;
            });
            return askByMQTT("unsplit").equals("re: tea") ? askByAMQP("unsplit") : "none by MQTT";
        });
        checks.put("a RabbitListener answers a ReplyingKafkaTemplate", Replies::askByKafka);
        checks.put("a KafkaListener answers a RabbitTemplate", () -> askByAMQP("kafka"));
        checks.put("a KafkaListener answers an MQTT caller", () -> askByMQTT("kafka"));
        for (var queue : List.of("amqp", "unsplit", "kafka")) new RabbitAdmin(RABBIT).declareQueue(new Queue(PREFIX + queue));
        new KafkaAdmin(KAFKA).createOrModifyTopics(TopicBuilder.name(PREFIX + "answers").build(),
            TopicBuilder.name(PREFIX + "routed").config("route.exchange", "amq.default").config("route.key", "header:reply-to").build());
        new AnnotationConfigApplicationContext(Servers.class);
        int status = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try {
                var answer = check.getValue().call();
                if (!answer.equals("re: tea")) throw new AssertionError("the answer is " + answer);
                System.out.println("ok " + check.getKey());
            } catch (Exception | AssertionError e) {
                status = 1;
                System.out.println("FAIL " + check.getKey() + ": " + e.toString().replace('\n', ' '));
            }
        }
        System.exit(status);
    }

    static String askByMQTT(String service) throws Exception {
        var at = java.net.URI.create("mqtt://" + System.getenv("MQTT_ADDRESS"));
        var caller = new ProcessBuilder("mosquitto_rr", "-h", at.getHost(), "-p", "" + at.getPort(), "-q", "1", "-W", "" + PATIENCE,
            "-t", PREFIX + service, "-e", PREFIX + "till/" + service, "-m", "tea").redirectErrorStream(true).start();
        return new String(caller.getInputStream().readAllBytes()).strip();
    }

    static String askByAMQP(String service) {
        var template = new RabbitTemplate(RABBIT);
        template.setReplyTimeout(PATIENCE * 1000);
        var answer = template.convertSendAndReceive(PREFIX + service, "tea");
        return answer instanceof byte[] bytes ? new String(bytes) : String.valueOf(answer);
    }

    static String askByKafka() throws Exception {
        var answers = Servers.kafkaListenerContainerFactory().createContainer(PREFIX + "answers");
        answers.getContainerProperties().setGroupId(PREFIX + "callers");
        var template = new ReplyingKafkaTemplate<>(PRODUCERS, answers);
        template.start();
        return template.sendAndReceive(new ProducerRecord<>(PREFIX + "amqp", "tea"), Duration.ofSeconds(PATIENCE)).get().value();
    }
}
