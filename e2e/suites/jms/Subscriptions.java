import jakarta.jms.*;
import java.net.ServerSocket;
import java.util.*;
import java.util.concurrent.*;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.server.embedded.EmbeddedActiveMQ;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.DefaultMessageListenerContainer;

/**
 * Runs the same checks of JMS's subscriptions against the broker at an address and against an
 * embedded Artemis. It prints "ok BROKER: CHECK" or "FAIL BROKER: CHECK", a tab and the reason.
 */
public class Subscriptions {
    static final int PATIENCE = 30_000; // milliseconds

    interface Check {
        void run(Subscriptions s) throws Exception;
    }

    interface Action {
        void run() throws Exception;
    }

    public static void main(String[] args) throws Exception {
        checkAll("Polylog", args[0]);
        String address;
        try (var free = new ServerSocket(0)) {
            address = "127.0.0.1:" + free.getLocalPort();
        }
        new EmbeddedActiveMQ().setConfiguration(new ConfigurationImpl().setPersistenceEnabled(false).setSecurityEnabled(false)
                .setJMXManagementEnabled(false).addAcceptorConfiguration("amqp", "tcp://" + address + "?protocols=AMQP")).start();
        checkAll("Artemis", address);
        System.exit(0);
    }

    static void checkAll(String broker, String address) throws JMSException {
        var checks = new LinkedHashMap<String, Check>();
        checks.put("a durable subscription collects while its subscriber is away", Subscriptions::durable);
        checks.put("an unacknowledged message of a subscription comes again", Subscriptions::unacknowledged);
        checks.put("client ids keep subscriptions of one name apart", Subscriptions::clientIds);
        checks.put("a client id serves one connection", Subscriptions::soleConnection);
        checks.put("unsubscribing drops the messages, and needs a subscription", Subscriptions::unsubscribe);
        checks.put("a subscription in use is neither ended nor changed", Subscriptions::inUse);
        checks.put("another topic begins a subscription again", Subscriptions::otherTopic);
        checks.put("another selector begins a subscription again", Subscriptions::otherSelector);
        checks.put("a shared subscription cannot take the name of an unshared one", Subscriptions::sharedOrNot);
        checks.put("shared durable consumers get each message once", s -> s.shared(true));
        checks.put("shared volatile consumers get each message once", s -> s.shared(false));
        checks.put("a volatile subscription ends with its last consumer", Subscriptions::volatileEnds);
        checks.put("a selector chooses a subscriber's messages", Subscriptions::selector);
        checks.put("noLocal leaves out the connection's messages", Subscriptions::noLocal);
        checks.put("durable noLocal leaves out those of the client id", Subscriptions::durableNoLocal);
        checks.put("long and odd names work", Subscriptions::oddNames);
        checks.put("Spring's durable listener gets what came while it was stopped", Subscriptions::springDurable);
        checks.put("Spring's shared listeners get each message, and a failed one again", Subscriptions::springShared);
        for (var check : checks.entrySet()) {
            var s = new Subscriptions(address);
            try {
                check.getValue().run(s);
                System.out.println("ok " + broker + ": " + check.getKey());
            } catch (Exception | AssertionError e) {
                System.out.println("FAIL " + broker + ": " + check.getKey() + "\t" + e.toString().replace('\n', ' '));
            }
            for (var connection : s.connections.values()) connection.close();
        }
    }

    final JmsConnectionFactory factory;
    final Map<Session, Connection> connections = new HashMap<>();
    final String name = "name-" + UUID.randomUUID(), client = "client-" + UUID.randomUUID();
    final Session other;
    final Topic topic;

    Subscriptions(String address) throws JMSException {
        factory = new JmsConnectionFactory("guest", "guest", "amqp://" + address + "?jms.requestTimeout=" + PATIENCE);
        other = connect(null);
        topic = other.createTopic("topic-" + UUID.randomUUID());
    }

    void durable() throws Exception {
        var session = connect(client);
        var consumer = session.createDurableConsumer(topic, name);
        send(other, topic, "a");
        hear(consumer, "a");
        consumer.close();
        send(other, topic, "b");
        disconnect(session);
        send(other, topic, "c");
        hear(connect(client).createDurableConsumer(topic, name), "b", "c");
    }

    void unacknowledged() throws Exception {
        var session = connect(client);
        var consumer = connections.get(session).createSession(Session.CLIENT_ACKNOWLEDGE).createDurableConsumer(topic, name);
        send(other, topic, "a", "b");
        hear(consumer, "a").acknowledge();
        hear(consumer, "b");
        disconnect(session);
        equal(hear(connect(client).createDurableConsumer(topic, name), "b").getJMSRedelivered(), true, "JMSRedelivered");
    }

    void clientIds() throws Exception {
        var consumers = List.of(connect(client).createDurableConsumer(topic, name), connect(client + "2").createSharedDurableConsumer(topic, name),
                connect(null).createSharedDurableConsumer(topic, name), connect(null).createSharedConsumer(topic, name));
        send(other, topic, "a");
        for (var consumer : consumers) hear(consumer, "a");
    }

    void soleConnection() throws Exception {
        connect(client);
        refused(InvalidClientIDException.class, () -> connect(client));
    }

    void unsubscribe() throws Exception {
        for (var session : List.of(connect(client), connect(null))) {
            session.createSharedDurableConsumer(topic, name).close();
            send(other, topic, "dropped");
            session.unsubscribe(name);
            refused(InvalidDestinationException.class, () -> session.unsubscribe(name));
            var consumer = session.createSharedDurableConsumer(topic, name);
            send(other, topic, "new");
            hear(consumer, "new");
        }
        var session = connect(client + "2");
        session.createDurableConsumer(topic, name).close();
        session.unsubscribe(name);
        refused(InvalidDestinationException.class, () -> session.unsubscribe(name));
    }

    void inUse() throws Exception {
        var consumer = connect(null).createSharedDurableConsumer(topic, name);
        refused(JMSException.class, () -> other.unsubscribe(name));
        refused(JMSException.class, () -> other.createSharedDurableConsumer(topic, name, "word = 'b'"));
        send(other, topic, "a");
        hear(consumer, "a");
    }

    void otherTopic() throws Exception {
        var session = connect(client);
        var former = session.createTopic("former-" + topic.getTopicName());
        session.createDurableConsumer(former, name).close();
        send(other, former, "old");
        var consumer = session.createDurableConsumer(topic, name);
        send(other, former, "elsewhere");
        send(other, topic, "new");
        hear(consumer, "new");
    }

    void otherSelector() throws Exception {
        var session = connect(client);
        session.createDurableConsumer(topic, name, "word <> 'b'", false).close();
        send(other, topic, "a", "b", "c");
        try (var same = session.createDurableConsumer(topic, name, "word <> 'b'", false)) {
            hear(same, "a", "c");
        }
        send(other, topic, "old");
        var changed = session.createDurableConsumer(topic, name, "word <> 'a'", false);
        send(other, topic, "a", "b");
        hear(changed, "b");
    }

    void sharedOrNot() throws Exception {
        var session = connect(client);
        session.createDurableConsumer(topic, name).close();
        refused(JMSException.class, () -> session.createSharedDurableConsumer(topic, name));
    }

    void shared(boolean durable) throws Exception {
        var heard = new LinkedBlockingQueue<Message>();
        var served = ConcurrentHashMap.<Session>newKeySet();
        for (var session : List.of(connect(null), connect(null))) {
            (durable ? session.createSharedDurableConsumer(topic, name) : session.createSharedConsumer(topic, name)).setMessageListener(m -> {
                served.add(session);
                heard.add(m);
            });
        }
        for (int i = 0; i < 20 || served.size() < 2 && i < 2000; i++) {
            send(other, topic, "job " + i);
            equal(next(heard), "job " + i, "the message");
        }
        equal(served.size(), 2, "the number of consumers that were served");
    }

    void volatileEnds() throws Exception {
        var session = connect(client);
        var first = session.createSharedConsumer(topic, name);
        var second = session.createSharedConsumer(topic, name);
        first.close();
        send(other, topic, "a");
        hear(second, "a");
        disconnect(session);
        send(other, topic, "for nobody");
        var third = connect(client).createSharedConsumer(topic, name);
        send(other, topic, "b");
        hear(third, "b");
    }

    void selector() throws Exception {
        var session = connect(null);
        var consumers = List.of(session.createConsumer(topic, "word LIKE 'b%'"), session.createSharedConsumer(topic, name, "word IN ('bb', 'b')"));
        send(other, topic, "a", "b", "c", "bb");
        for (var consumer : consumers) hear(consumer, "b", "bb");
    }

    void noLocal() throws Exception {
        var session = connect(null);
        var consumer = session.createConsumer(topic, null, true);
        send(session, topic, "own");
        var transacted = connections.get(session).createSession(Session.SESSION_TRANSACTED);
        send(transacted, topic, "own, in a transaction");
        transacted.commit();
        send(other, topic, "foreign");
        hear(consumer, "foreign");
    }

    void durableNoLocal() throws Exception {
        var session = connect(client);
        session.createDurableConsumer(topic, name, null, true);
        disconnect(session);
        session = connect(client);
        send(session, topic, "own");
        send(other, topic, "foreign");
        hear(session.createDurableConsumer(topic, name, null, true), "foreign");
    }

    void oddNames() throws Exception {
        var session = connect("a.b/c %" + client);
        for (String odd : List.of("x".repeat(300) + 1, "x".repeat(300) + 2, "gr\u00fcn und blau", "com.example.Listener$1")) {
            session.createDurableConsumer(topic, odd).close();
            send(other, topic, odd);
            try (var consumer = session.createDurableConsumer(topic, odd)) {
                hear(consumer, odd);
            }
            session.unsubscribe(odd);
        }
    }

    void springDurable() throws Exception {
        var heard = new LinkedBlockingQueue<Message>();
        var template = new JmsTemplate(factory);
        template.setPubSubDomain(true);
        for (String text : List.of("first", "second")) {
            var container = container(heard::add);
            container.setClientId(client);
            container.setSubscriptionDurable(true);
            container.setMessageSelector("word IS NULL");
            if (text.equals("second")) template.convertAndSend(topic.getTopicName(), text);
            whileListening(container, () -> {
                if (text.equals("first")) template.convertAndSend(topic.getTopicName(), text);
                equal(next(heard), text, "the message");
            });
        }
    }

    void springShared() throws Exception {
        var heard = new LinkedBlockingQueue<Message>();
        var container = container(m -> {
            try {
                if (m.getBody(String.class).equals("job 3") && !m.getJMSRedelivered()) throw new IllegalArgumentException("the first attempt fails");
            } catch (JMSException e) {
                throw new AssertionError(e);
            }
            heard.add(m);
        });
        container.setSubscriptionShared(true);
        container.setSubscriptionDurable(true);
        container.setSessionTransacted(true);
        container.setConcurrentConsumers(3);
        whileListening(container, () -> {
            for (int i = 0; i < 20; i++) send(other, topic, "job " + i);
            var jobs = new HashSet<String>();
            for (int i = 0; i < 20; i++) jobs.add(next(heard));
            equal(jobs.size(), 20, "the number of different jobs");
        });
    }

    DefaultMessageListenerContainer container(MessageListener listener) throws JMSException {
        var container = new DefaultMessageListenerContainer();
        container.setConnectionFactory(factory);
        container.setPubSubDomain(true);
        container.setDestinationName(topic.getTopicName());
        container.setSubscriptionName(name);
        container.setMessageListener(listener);
        container.setErrorHandler(e -> {});
        return container;
    }

    static void whileListening(DefaultMessageListenerContainer container, Action action) throws Exception {
        container.afterPropertiesSet();
        container.start();
        try {
            for (long end = System.currentTimeMillis() + PATIENCE; !container.isRegisteredWithDestination(); Thread.sleep(20)) {
                if (System.currentTimeMillis() > end) throw new AssertionError("the listener has not subscribed");
            }
            action.run();
        } finally {
            container.destroy();
        }
    }

    Session connect(String clientId) throws JMSException {
        var connection = factory.createConnection();
        if (clientId != null) connection.setClientID(clientId);
        connection.start();
        var session = connection.createSession();
        connections.put(session, connection);
        return session;
    }

    void disconnect(Session session) throws JMSException {
        connections.remove(session).close();
    }

    /** Sends messages whose property "word" repeats their text. */
    static void send(Session session, Topic to, String... texts) throws JMSException {
        try (var producer = session.createProducer(to)) {
            for (String text : texts) {
                var m = session.createTextMessage(text);
                m.setStringProperty("word", text);
                producer.send(m);
            }
        }
    }

    static Message hear(MessageConsumer consumer, String... texts) throws JMSException {
        Message m = null;
        for (String text : texts) {
            m = Objects.requireNonNull(consumer.receive(PATIENCE), "no message has come");
            equal(m.getBody(String.class), text, "the message");
        }
        return m;
    }

    static String next(BlockingQueue<Message> heard) throws Exception {
        return Objects.requireNonNull(heard.poll(PATIENCE, TimeUnit.MILLISECONDS), "no message has come").getBody(String.class);
    }

    static void refused(Class<? extends Exception> kind, Action action) throws Exception {
        try {
            action.run();
        } catch (Exception e) {
            if (kind.isInstance(e)) return;
            throw e;
        }
        throw new AssertionError("there was no " + kind.getSimpleName());
    }

    static void equal(Object got, Object want, String what) {
        if (!Objects.equals(got, want)) throw new AssertionError(what + " is " + got + ", want " + want);
    }
}
