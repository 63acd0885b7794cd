import java.net.URI;
import java.util.*;
import java.util.concurrent.*;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.client.AmqpClient;
import org.springframework.amqp.client.annotation.AmqpListener;
import org.springframework.amqp.core.*;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbitmq.client.*;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.amqp.autoconfigure.AmqpAutoConfiguration;
import org.springframework.boot.amqp.rabbitmq.autoconfigure.AmqpRabbitAutoConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;

/**
 * AMQP 1.0 with Spring Boot: one application for each of its two starters. They set nothing but the broker's address.
 * It reports as python/checks.py does.
 */
public class BootClient {
    /** How long a check waits for one thing, in seconds, on a machine that is busy with others. */
    static final int PATIENCE = 30;

    static final String PREFIX = System.getenv("NAME_PREFIX") + ".boot.";
    static final BlockingQueue<String> heard = new LinkedBlockingQueue<>();
    static String[] wanted;
    static int status;

    /** What spring-boot-starter-amqp-rabbitmq sets up. It declares the queues of both applications. */
    @EnableAutoConfiguration(exclude = AmqpAutoConfiguration.class)
    public static class ForRabbitMQ {
        @Bean
        Declarables topology() {
            var exchange = new TopicExchange(PREFIX + "shop");
            var paid = QueueBuilder.durable(PREFIX + "paid").quorum().deadLetterExchange("").deadLetterRoutingKey(PREFIX + "dead").build();
            var all = new ArrayList<Declarable>(List.of(exchange, paid, BindingBuilder.bind(paid).to(exchange).with("*.paid")));
            for (String name : List.of("dead", "questions", "polled", "listened")) all.add(QueueBuilder.durable(PREFIX + name).build());
            return new Declarables(all);
        }

        @RabbitListener(queues = "${prefix}paid")
        public void paid(String text) {
            if (text.equals("bad")) throw new AmqpRejectAndDontRequeueException("given up");
            heard.add(text);
        }

        @RabbitListener(queues = "${prefix}questions")
        public String answer(String question) {
            return question.toUpperCase();
        }
    }

    /** What spring-boot-starter-amqp sets up. */
    @EnableAutoConfiguration(exclude = AmqpRabbitAutoConfiguration.class)
    public static class ForAnyBroker {
        @AmqpListener(addresses = "/queues/${prefix}listened")
        public void listen(String text) {
            heard.add(text);
        }
    }

    public static void main(String[] words) {
        wanted = words;
        try (var application = start(ForRabbitMQ.class, "spring.amqp.rabbitmq")) {
            var template = application.getBean(RabbitAmqpTemplate.class);
            check("a RabbitListener gets what the declared topology routes, in order", () -> {
                var sent = new ArrayList<CompletableFuture<Boolean>>();
                for (int i = 0; i < 300; i++) sent.add(template.convertAndSend(PREFIX + "shop", i + ".paid", "paid " + i));
                for (var outcome : sent) equal(await(outcome), true, "the outcome");
                for (int i = 0; i < 300; i++) hear("paid " + i);
            });
            check("a message that a RabbitListener rejects becomes a dead letter", () -> {
                await(template.convertAndSend(PREFIX + "shop", "1.paid", "bad"));
                Message letter = await(template.receive(PREFIX + "dead"));
                equal(new String(letter.getBody()), "bad", "the dead letter");
            });
            check("RabbitAmqpTemplate gets its answer", () -> equal(await(template.convertSendAndReceive(PREFIX + "questions", "tea")), "TEA", "the answer"));
        }
        try (var application = start(ForAnyBroker.class, "spring.amqp")) {
            var client = application.getBean(AmqpClient.class);
            check("AmqpClient receives what it has sent, with its headers", () -> {
                equal(await(client.to("/queues/" + PREFIX + "polled").body("tea").header("shop", "north").send()), true, "the outcome");
                Message m = await(client.from("/queues/" + PREFIX + "polled").receive());
                equal(new String(m.getBody()) + " " + m.getMessageProperties().getHeader("shop"), "tea north", "the message");
            });
            check("an AmqpListener gets more than its credit, in order", () -> {
                for (int i = 0; i < 150; i++) await(client.to("/queues/" + PREFIX + "listened").body("order " + i).send());
                for (int i = 0; i < 150; i++) hear("order " + i);
            });
        }
        System.exit(status);
    }

    static ConfigurableApplicationContext start(Class<?> application, String settings) {
        var broker = URI.create("amqp://" + System.getenv("AMQP_ADDRESS"));
        return SpringApplication.run(application, "--" + settings + ".host=" + broker.getHost(), "--" + settings + ".port=" + broker.getPort(),
                "--prefix=" + PREFIX, "--spring.main.banner-mode=off", "--logging.level.root=off");
    }

    interface Check {
        void run() throws Exception;
    }

    static void check(String name, Check check) {
        if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(name::contains)) return;
        try {
            heard.clear();
            check.run();
            System.out.println("ok " + name);
        } catch (Exception | AssertionError e) {
            status = 1;
            Throwable cause = e;
            while (cause.getCause() != null) cause = cause.getCause();
            System.out.println("FAIL " + name + ": " + cause.toString().replace('\n', ' '));
        }
    }

    static <T> T await(Future<T> future) throws Exception {
        return future.get(PATIENCE, TimeUnit.SECONDS);
    }

    static void hear(String want) throws InterruptedException {
        equal(heard.poll(PATIENCE, TimeUnit.SECONDS), want, "what the listener heard");
    }

    static void equal(Object got, Object want, String what) {
        if (!Objects.equals(got, want)) throw new AssertionError(what + " is " + got + ", want " + want);
    }
}
