// A Spring Cloud Stream application for python/switching.py, which describes the commands.
// Each deployment is an application context, and only its properties depend on the transport.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Date;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.Message;
import org.springframework.messaging.MessageHeaders;
import org.springframework.messaging.support.MessageBuilder;
import tools.jackson.databind.json.JsonMapper;

public class Orders {
    static final JsonMapper JSON = new JsonMapper();
    static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);

    public record Order(int number, String customer, String note) {}

    record Handled(String service, Order order, Map<String, String> headers, String partition) {}

    @EnableAutoConfiguration
    public static class Shop {}

    @EnableAutoConfiguration
    public static class Service {
        @Bean
        public Consumer<Message<Order>> handle(@Value("${service}") String service) {
            return message -> {
                var headers = message.getHeaders();
                var seen = new HashMap<String, String>();
                for (var name : List.of("tenant", "attempt", "placed", "urgent", "weight", "due")) {
                    var value = headers.get(name);
                    seen.put(name, value == null ? null : value.getClass().getSimpleName() + " " + (value instanceof Date d ? d.getTime() : value));
                }
                seen.put("contentType", String.valueOf(headers.get("contentType")));
                OUT.println("@handled " + JSON.writeValueAsString(new Handled(service, message.getPayload(), seen, partition(headers))));
            };
        }
    }

    static String partition(MessageHeaders headers) {
        if (headers.get("amqp_consumerQueue") instanceof String queue) {
            return queue.matches(".*-\\d") ? queue.substring(queue.length() - 1) : "0";
        }
        return headers.get("kafka_receivedPartitionId").toString();
    }

    static Message<Order> message(Order order) {
        return MessageBuilder.withPayload(order).setHeader("customer", order.customer()).setHeader("tenant", "n\u00f6rd")
            .setHeader("attempt", order.number()).setHeader("placed", (long) order.number())
            .setHeader("urgent", true).setHeader("weight", 1.5).setHeader("due", new Date(5000)).build();
    }

    static SpringApplicationBuilder deployment(Class<?> source, String transport, List<String> streamProperties) {
        return new SpringApplicationBuilder(source).registerShutdownHook(false)
            .properties("spring.main.banner-mode=off", "spring.main.web-application-type=none", "logging.level.root=error",
                "spring.cloud.stream.default-binder=" + transport,
                "spring.rabbitmq.addresses=" + System.getenv("AMQP_ADDRESS"), "spring.kafka.bootstrap-servers=" + System.getenv("KAFKA_ADDRESS"))
            .properties(streamProperties.stream().map(p -> "spring.cloud.stream." + p).toArray(String[]::new));
    }

    static ConfigurableApplicationContext produce(String exchange, String transport) {
        var properties = new ArrayList<>(List.of("output-bindings=orders", "bindings.orders.destination=" + exchange));
        if (exchange.contains("partitioned")) {
            properties.add("bindings.orders.producer.partition-key-expression=headers['customer']");
            properties.add("bindings.orders.producer.partition-count=3");
        }
        return deployment(Shop.class, transport, properties).run();
    }

    static ConfigurableApplicationContext consume(String exchange, String transport, String service) {
        var binding = "bindings.handle-in-0.";
        var properties = new ArrayList<>(List.of(binding + "destination=" + exchange, binding + "group=" + exchange + "." + service));
        if (exchange.contains("partitioned") && transport.equals("rabbit")) {
            properties.add(binding + "consumer.partitioned=true");
            properties.add(binding + "consumer.instance-index-list=0,1,2");
        }
        return deployment(Service.class, transport, properties).properties("service=" + service).run();
    }

    public static void main(String[] args) {
        // Spring must find the classes that the source launcher has compiled in memory.
        Thread.currentThread().setContextClassLoader(Orders.class.getClassLoader());
        var services = new HashMap<String, ConfigurableApplicationContext>();
        ConfigurableApplicationContext shop = null;
        try (var in = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = in.readLine()) != null; OUT.println("@done")) {
                var words = line.split(" ");
                switch (words[0]) {
                    case "produce" -> {
                        if (shop != null) shop.close();
                        shop = produce(words[1], words[2]);
                    }
                    case "consume" -> services.put(words[3], consume(words[1], words[2], words[3]));
                    case "stop" -> services.remove(words[1]).close();
                    case "send" -> shop.getBean(StreamBridge.class).send("orders", message(JSON.readValue(line.split(" ", 3)[2], Order.class)));
                    default -> throw new IllegalArgumentException(line);
                }
            }
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }
}
