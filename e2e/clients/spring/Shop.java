import java.io.*;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.IntConsumer;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.rabbit.annotation.*;
import org.springframework.amqp.rabbit.annotation.Queue;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.core.*;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

/**
 * The Spring services of the shop that e2e/imports moves. Each line of the input is "SERVICE ADDRESSES", which starts an instance and
 * then stops the one before, or "SERVICE", which only stops it. The services print what they have done as a word and an order's number.
 */
public class Shop {
    static final AtomicInteger ORDERS = new AtomicInteger(), CALLS = new AtomicInteger();

    @EnableRabbit
    public static class Payment {
        @RabbitListener(bindings = @QueueBinding(
            value = @Queue(name = "payment", arguments = @Argument(name = "x-queue-type", value = "quorum")),
            exchange = @Exchange(name = "shop", type = "topic"), key = "order.*"))
        public void pay(String order) {
            System.out.println("paid " + order);
        }
    }

    @EnableRabbit
    public static class Prices {
        @RabbitListener(queuesToDeclare = @Queue("prices"))
        public String price(String order) {
            return "price of " + order;
        }
    }

    /** It publishes orders with confirms, and asks for prices by direct replies. */
    public static class Checkout implements DisposableBean {
        final List<Thread> threads = new ArrayList<>();
        volatile boolean stopped;

        public Checkout(RabbitTemplate rabbit) {
            repeat(ORDERS, order -> rabbit.invoke(same -> {
                System.out.println("sent " + order);
                same.convertAndSend("shop", "order.created", "" + order);
                same.waitForConfirmsOrDie(30_000);
                System.out.println("ordered " + order);
                return null;
            }));
            repeat(CALLS, call -> {
                var answer = rabbit.convertSendAndReceive("prices", "" + call);
                if (answer != null) System.out.println((answer.equals("price of " + call) ? "answered " : "misanswered ") + call);
            });
        }

        void repeat(AtomicInteger numbers, IntConsumer step) {
            var thread = new Thread(() -> {
                while (!stopped) {
                    int millis = 100;
                    try {
                        step.accept(numbers.getAndIncrement());
                    } catch (AmqpException e) { // its broker is away
                        millis = 1000;
                    }
                    java.util.concurrent.locks.LockSupport.parkNanos(millis * 1_000_000L);
                }
            });
            threads.add(thread);
            thread.start();
        }

        public void destroy() throws InterruptedException {
            stopped = true;
            for (var thread : threads) thread.join();
        }
    }

    static AnnotationConfigApplicationContext start(Class<?> service, String addresses) {
        var rabbit = new CachingConnectionFactory();
        rabbit.setAddresses(addresses);
        rabbit.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.SIMPLE);
        var listeners = new SimpleRabbitListenerContainerFactory();
        listeners.setConnectionFactory(rabbit);
        var context = new AnnotationConfigApplicationContext();
        context.registerBean(CachingConnectionFactory.class, () -> rabbit);
        context.registerBean(RabbitAdmin.class, () -> new RabbitAdmin(rabbit));
        context.registerBean(RabbitTemplate.class, () -> new RabbitTemplate(rabbit));
        context.registerBean("rabbitListenerContainerFactory", SimpleRabbitListenerContainerFactory.class, () -> listeners);
        context.register(service);
        context.refresh();
        return context;
    }

    public static void main(String[] arguments) throws IOException {
        var services = Map.of("payment", Payment.class, "prices", Prices.class, "checkout", Checkout.class);
        var running = new HashMap<String, AnnotationConfigApplicationContext>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            var words = line.split(" ");
            var before = running.put(words[0], words.length > 1 ? start(services.get(words[0]), words[1]) : null);
            if (before != null) before.close();
            System.out.println("changed: " + words[0]);
        }
        System.exit(0);
    }
}
