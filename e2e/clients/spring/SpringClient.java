import java.util.*;
import java.util.concurrent.*;
import java.util.function.Consumer;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.core.*;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.connection.*;
import org.springframework.amqp.rabbit.core.*;
import org.springframework.amqp.rabbit.listener.*;

/** AMQP with Spring: RabbitAdmin, RabbitTemplate and both listener containers. It reports as python/checks.py does. */
public class SpringClient implements AutoCloseable {
    /** How long a check waits for one thing, in seconds, on a machine that is busy with others. */
    static final int PATIENCE = 30;

    interface Check {
        void run(SpringClient client) throws Exception;
    }

    public static void main(String[] wanted) {
        var checks = new LinkedHashMap<String, Check>();
        checks.put("a listener container gets what a topic exchange routes, in order", SpringClient::topic);
        checks.put("a headers exchange routes by all or by any header", SpringClient::headers);
        checks.put("a listener that throws gets the message again, unless it rejects it", SpringClient::failingListener);
        checks.put("an anonymous queue is declared and bound again on a new connection", SpringClient::anonymousQueue);
        checks.put("correlated confirms tell routed messages from returned ones", SpringClient::confirms);
        checks.put("RabbitTemplate gets its answers by direct reply-to", SpringClient::directReplyTo);
        checks.put("a transacted listener that fails takes back what it sent", SpringClient::transactedListener);
        int status = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try (var client = new SpringClient()) {
                check.getValue().run(client);
            } catch (Exception | AssertionError e) {
                status = 1;
                Throwable cause = e;
                while (cause.getCause() != null) cause = cause.getCause();
                System.out.println("FAIL " + check.getKey() + ": " + cause.toString().replace('\n', ' '));
                continue;
            }
            System.out.println("ok " + check.getKey());
        }
        System.exit(status);
    }

    final CachingConnectionFactory factory = new CachingConnectionFactory(java.net.URI.create("amqp://" + System.getenv("AMQP_ADDRESS")));
    final RabbitAdmin admin = new RabbitAdmin(factory);
    final RabbitTemplate template = new RabbitTemplate(factory);
    final List<AbstractMessageListenerContainer> containers = new ArrayList<>();
    final BlockingQueue<String> heard = new LinkedBlockingQueue<>();

    void topic() throws Exception {
        var exchange = new TopicExchange(fresh());
        var queue = queue();
        admin.declareExchange(exchange);
        admin.declareBinding(BindingBuilder.bind(queue).to(exchange).with("order.*.paid"));
        listen(new SimpleMessageListenerContainer(factory), queue, m -> heard.add(text(m)));
        for (int i = 0; i < 600; i++) { // more than the container's prefetch
            template.convertAndSend(exchange.getName(), "order." + i + ".open", "not routed");
            template.convertAndSend(exchange.getName(), "order." + i + ".paid", "paid " + i);
        }
        for (int i = 0; i < 600; i++) hear("paid " + i);
    }

    void headers() {
        var exchange = new HeadersExchange(fresh());
        Queue all = queue(), any = queue();
        Map<String, Object> both = Map.of("format", "pdf", "pages", 2);
        admin.declareExchange(exchange);
        admin.declareBinding(BindingBuilder.bind(all).to(exchange).whereAll(both).match());
        admin.declareBinding(BindingBuilder.bind(any).to(exchange).whereAny(both).match());
        template.send(exchange.getName(), "", MessageBuilder.withBody("none".getBytes()).setHeader("pages", 3).build());
        template.send(exchange.getName(), "", MessageBuilder.withBody("one".getBytes()).setHeader("pages", 2).build());
        template.send(exchange.getName(), "", MessageBuilder.withBody("both".getBytes()).copyHeaders(both).build());
        equal(receive(all), "both", "the first message that has all headers");
        equal(receive(any), "one", "the first message that has any header");
    }

    void failingListener() throws Exception {
        var queue = queue();
        var container = new DirectMessageListenerContainer(factory);
        container.setPrefetchCount(1);
        listen(container, queue, m -> {
            boolean again = m.getMessageProperties().isRedelivered();
            heard.add(text(m) + (again ? " again" : ""));
            if (text(m).equals("bad")) throw again ? new AmqpRejectAndDontRequeueException("given up") : new IllegalStateException("failed");
        });
        template.convertAndSend(queue.getName(), "bad");
        hear("bad");
        hear("bad again");
        template.convertAndSend(queue.getName(), "good");
        hear("good");
    }

    void anonymousQueue() {
        var exchange = new FanoutExchange(fresh());
        var queue = new AnonymousQueue();
        admin.declareExchange(exchange);
        for (String body : List.of("first", "second")) {
            admin.declareQueue(queue);
            admin.declareBinding(BindingBuilder.bind(queue).to(exchange));
            template.convertAndSend(exchange.getName(), "", body);
            equal(receive(queue), body, "the message");
            factory.resetConnection();
        }
    }

    void confirms() throws Exception {
        factory.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        factory.setPublisherReturns(true);
        template.setMandatory(true);
        var queue = queue();
        admin.declareBinding(BindingBuilder.bind(queue).to(new DirectExchange("amq.direct")).withQueueName());
        CorrelationData routed = new CorrelationData(), returned = new CorrelationData();
        // The check keeps its channel until both confirms have come. Otherwise another thread of
        // Spring would put it into the cache, through which factory.destroy goes without a lock.
        template.invoke(operations -> {
            template.convertAndSend("amq.direct", queue.getName(), "body", routed);
            template.convertAndSend("amq.direct", fresh(), "body", returned);
            for (var sent : List.of(routed, returned)) {
                equal(sent.getFuture().orTimeout(PATIENCE, TimeUnit.SECONDS).join().ack(), true, "the confirm");
            }
            return null;
        });
        equal(routed.getReturned(), null, "the return of the routed message");
        equal(returned.getReturned().getReplyCode(), 312, "the code of the return");
    }

    void directReplyTo() throws Exception {
        var queue = queue();
        listen(new DirectMessageListenerContainer(factory), queue, m -> {
            var request = m.getMessageProperties();
            // Spring falls back to temporary queues in silence, so the check looks at the address.
            heard.add(request.getReplyTo().startsWith("amq.rabbitmq.reply-to.") ? "direct" : request.getReplyTo());
            template.send(request.getReplyTo(), MessageBuilder.withBody(("re " + text(m)).getBytes()).setCorrelationId(request.getCorrelationId()).build());
        });
        template.setReplyTimeout(PATIENCE * 1000);
        for (int i = 0; i < 20; i++) {
            equal(text(template.sendAndReceive(queue.getName(), new Message(("call " + i).getBytes()))), "re call " + i, "the answer");
            hear("direct");
        }
    }

    void transactedListener() {
        Queue in = queue(), out = queue();
        var container = new SimpleMessageListenerContainer(factory);
        container.setChannelTransacted(true);
        template.setChannelTransacted(true);
        listen(container, in, m -> {
            boolean again = m.getMessageProperties().isRedelivered();
            template.convertAndSend(out.getName(), again ? "committed" : "rolled back");
            if (!again) throw new IllegalStateException("failed");
        });
        template.convertAndSend(in.getName(), "body");
        equal(receive(out), "committed", "the listener's first message");
        container.stop();
        equal(text(template.receive(in.getName())), null, "the message left for the listener");
    }

    Queue queue() {
        var queue = QueueBuilder.durable(fresh()).build();
        admin.declareQueue(queue);
        return queue;
    }

    void listen(AbstractMessageListenerContainer container, Queue queue, Consumer<Message> listener) {
        containers.add(container);
        container.setQueues(queue);
        container.setMessageListener(listener::accept);
        container.afterPropertiesSet();
        container.start();
    }

    void hear(String want) throws InterruptedException {
        equal(heard.poll(PATIENCE, TimeUnit.SECONDS), want, "what the listener got");
    }

    String receive(Queue queue) {
        return text(template.receive(queue.getName(), PATIENCE * 1000));
    }

    @Override
    public void close() {
        containers.forEach(AbstractMessageListenerContainer::stop);
        template.stop();
        factory.destroy();
    }

    static String fresh() {
        return System.getenv().getOrDefault("NAME_PREFIX", "check") + ".spring." + UUID.randomUUID();
    }

    static String text(Message m) {
        return m == null ? null : new String(m.getBody());
    }

    static void equal(Object got, Object want, String what) {
        if (!Objects.equals(got, want)) throw new AssertionError(what + " is " + got + ", want " + want);
    }
}
