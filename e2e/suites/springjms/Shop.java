package shop;

import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.jms.JmsTopic;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.jms.autoconfigure.DefaultJmsListenerContainerFactoryConfigurer;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;

/** Sends to its own listeners, and prints "ok NAME" or "FAIL NAME" for each check. */
@SpringBootApplication
public class Shop {
    static final Map<String, Integer> deliveries = new ConcurrentHashMap<>();

    @Bean
    static ConnectionFactory connections(@Value("${broker}") String broker) {
        return new JmsConnectionFactory("amqp://" + broker);
    }

    @Bean
    static DefaultJmsListenerContainerFactory subscriptions(DefaultJmsListenerContainerFactoryConfigurer defaults, ConnectionFactory connections) {
        var factory = new DefaultJmsListenerContainerFactory();
        defaults.configure(factory, connections);
        factory.setPubSubDomain(true);
        factory.setSubscriptionDurable(true);
        factory.setClientId("shop");
        return factory;
    }

    @JmsListener(destination = "jobs")
    @JmsListener(destination = "prices", subscription = "list", containerFactory = "subscriptions")
    @JmsListener(destination = "Consumer.A.VirtualTopic.orders")
    void work(String text) {
        deliveries.merge(text, 1, Integer::sum);
        if (text.startsWith("bad")) {
            throw new IllegalArgumentException(text);
        }
    }

    @JmsListener(destination = "requests")
    String answer(String request) {
        work(request);
        return "answer to " + request;
    }

    public static void main(String[] args) throws Exception {
        try (var context = SpringApplication.run(Shop.class, args)) {
            var jms = context.getBean(JmsTemplate.class);
            jms.convertAndSend("jobs", "bad job");
            jms.convertAndSend("jobs", "good job");
            check("a failing job lets the next pass, and is tried again", () -> count("good job") == 1 && count("bad job") > 10);

            for (var topic : new String[] {"prices", "VirtualTopic.orders"}) {
                // A message may be sent before the listener has subscribed.
                check(topic + " reaches its listener", () -> {
                    jms.convertAndSend(new JmsTopic(topic), topic);
                    return count(topic) > 0;
                });
                jms.convertAndSend(new JmsTopic(topic), "bad " + topic);
                jms.convertAndSend(new JmsTopic(topic), "good " + topic);
                check("a failing message of " + topic + " lets the next pass", () -> count("good " + topic) == 1);
            }

            try (var plain = jms.getConnectionFactory().createContext()) {
                jms.convertAndSend("tasks", "bad task");
                jms.convertAndSend("tasks", "good task");
                plain.createConsumer(plain.createQueue("tasks")).setMessageListener(m -> context.getBean(Shop.class).work(textOf(m)));
                check("a listener without a transaction gets past a failing message", () -> count("good task") == 1);
            }

            callAndLeave(jms);
            jms.setReceiveTimeout(30_000);
            var reply = jms.sendAndReceive("requests", s -> s.createTextMessage("second"));
            var text = reply == null ? "" : textOf(reply);
            check("a request whose caller has left is served once", () -> text.equals("answer to second") && count("first") == 1);
        }
    }

    static void callAndLeave(JmsTemplate jms) throws JMSException {
        jakarta.jms.Queue answers;
        try (var caller = jms.getConnectionFactory().createContext()) {
            answers = caller.createTemporaryQueue();
        }
        jms.convertAndSend("requests", "first", m -> {
            m.setJMSReplyTo(answers);
            return m;
        });
    }

    static String textOf(Message m) {
        try {
            return m.getBody(String.class);
        } catch (JMSException e) {
            throw new IllegalStateException(e);
        }
    }

    static int count(String text) {
        return deliveries.getOrDefault(text, 0);
    }

    static void check(String name, BooleanSupplier holds) throws InterruptedException {
        for (int turn = 0; turn < 300; turn++) {
            if (holds.getAsBoolean()) {
                System.out.println("ok " + name);
                return;
            }
            Thread.sleep(100);
        }
        System.out.println("FAIL " + name + "\tthe deliveries are " + deliveries);
    }
}
