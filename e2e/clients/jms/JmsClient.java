import jakarta.jms.*;
import jakarta.jms.Queue;
import java.util.*;
import java.util.concurrent.*;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * AMQP 1.0 with Qpid JMS and plain names. With BEYOND_RABBITMQ in its environment it checks the parts of JMS that RabbitMQ does
 * not serve. It reports as python/checks.py does.
 */
public class JmsClient {
    /** How long a check waits for one thing, in milliseconds, on a machine that is busy with others. */
    static final int PATIENCE = 30_000;

    interface Check {
        void run(JmsClient client) throws Exception;
    }

    public static void main(String[] wanted) {
        var checks = new LinkedHashMap<String, Check>();
        if (System.getenv("BEYOND_RABBITMQ") == null) {
            checks.put("each kind of message keeps its body and properties", JmsClient::kinds);
            checks.put("a listener gets more than its prefetch, in order", JmsClient::listener);
            checks.put("a receive on an empty queue ends, and the next one gets a message", JmsClient::emptyQueue);
            checks.put("what a closed session has not acknowledged comes again", JmsClient::unacknowledged);
            checks.put("a request is answered through a temporary queue", JmsClient::temporaryQueue);
        } else {
            checks.put("a message without a body is delivered", JmsClient::noBody);
            checks.put("a transaction sends at its commit, and nothing after a rollback", JmsClient::transactedSend);
            checks.put("a rollback brings back what was received, and a commit takes it", JmsClient::transactedReceive);
            checks.put("a browser shows the messages and leaves them", JmsClient::browser);
            checks.put("a delayed message is not delivered before its time", JmsClient::delay);
            checks.put("each subscriber of a topic gets a message", JmsClient::topic);
            checks.put("a subscriber and a browser get what their selector chooses", JmsClient::selected);
            checks.put("a subscriber with noLocal misses the messages of its connection", JmsClient::noLocal);
            checks.put("a selector on a queue is refused by name", JmsClient::selector);
        }
        var factory = new JmsConnectionFactory("amqp://" + System.getenv("AMQP_ADDRESS") + "?jms.requestTimeout=" + PATIENCE + "&jms.sendTimeout=" + PATIENCE);
        int status = 0;
        for (var check : checks.entrySet()) {
            if (wanted.length > 0 && Arrays.stream(wanted).noneMatch(check.getKey()::contains)) continue;
            try (var connection = factory.createConnection("guest", "guest")) {
                connection.start();
                check.getValue().run(new JmsClient(connection));
                System.out.println("ok " + check.getKey());
            } catch (Exception | AssertionError e) {
                status = 1;
                System.out.println("FAIL " + check.getKey() + ": " + e.toString().replace('\n', ' '));
            }
        }
        System.exit(status);
    }

    final Connection connection;
    final Session session;
    final Queue queue;
    final MessageProducer producer;

    JmsClient(Connection connection) throws JMSException {
        this.connection = connection;
        session = connection.createSession();
        queue = session.createQueue(fresh());
        producer = session.createProducer(queue);
    }

    void kinds() throws Exception {
        var text = session.createTextMessage("gr\u00fcn");
        text.setJMSCorrelationID("7");
        text.setJMSType("order");
        text.setIntProperty("count", 3);
        text.setStringProperty("JMSXGroupID", "north");
        var bytes = session.createBytesMessage();
        bytes.writeBytes(new byte[300_000]);
        var map = session.createMapMessage();
        map.setDouble("price", 1.5);
        var stream = session.createStreamMessage();
        stream.writeLong(9);
        for (Message m : List.of(text, bytes, map, stream, session.createObjectMessage(new Date(5)))) producer.send(m);
        var consumer = session.createConsumer(queue);
        Message m = hear(consumer, "gr\u00fcn");
        equal(List.of(m.getJMSMessageID(), m.getJMSCorrelationID(), m.getJMSType(), m.getObjectProperty("count"), m.getStringProperty("JMSXGroupID")),
                List.of(text.getJMSMessageID(), "7", "order", 3, "north"), "the properties");
        equal(((BytesMessage) next(consumer)).getBodyLength(), 300_000L, "the length of the bytes");
        equal(((MapMessage) next(consumer)).getDouble("price"), 1.5, "the entry of the map");
        equal(((StreamMessage) next(consumer)).readLong(), 9L, "the element of the stream");
        equal(((ObjectMessage) next(consumer)).getObject(), new Date(5), "the object");
    }

    void noBody() throws Exception {
        producer.send(session.createMessage());
        equal(next(session.createConsumer(queue)).getBody(Object.class), null, "the body of a bare message");
    }

    void listener() throws Exception {
        var heard = new LinkedBlockingQueue<Message>();
        connection.createSession().createConsumer(queue).setMessageListener(heard::add);
        producer.setDeliveryMode(DeliveryMode.NON_PERSISTENT); // which sends without waiting
        for (int i = 0; i < 1200; i++) send("order " + i);
        for (int i = 0; i < 1200; i++) {
            equal(Objects.requireNonNull(heard.poll(PATIENCE, TimeUnit.MILLISECONDS), "no message has come").getBody(String.class), "order " + i, "the message");
        }
    }

    void emptyQueue() throws Exception {
        var consumer = session.createConsumer(queue);
        equal(consumer.receive(20), null, "what a timed receive gets");
        equal(consumer.receiveNoWait(), null, "what a receive without waiting gets");
        send("tea");
        hear(consumer, "tea");
    }

    void unacknowledged() throws Exception {
        send("first");
        send("second");
        try (var other = connection.createSession(Session.CLIENT_ACKNOWLEDGE)) {
            var consumer = other.createConsumer(queue);
            hear(consumer, "first").acknowledge();
            hear(consumer, "second");
        }
        hear(session.createConsumer(queue), "second");
    }

    void temporaryQueue() throws Exception {
        var answers = session.createTemporaryQueue();
        var question = session.createTextMessage("question");
        question.setJMSReplyTo(answers);
        producer.send(question);
        Destination replyTo = hear(session.createConsumer(queue), "question").getJMSReplyTo();
        session.createProducer(null).send(replyTo, session.createTextMessage("answer"));
        try (var consumer = session.createConsumer(answers)) {
            hear(consumer, "answer");
        }
        answers.delete();
    }

    void transactedSend() throws Exception {
        var transacted = connection.createSession(Session.SESSION_TRANSACTED);
        var sender = transacted.createProducer(queue);
        var consumer = session.createConsumer(queue);
        sender.send(transacted.createTextMessage("taken back"));
        transacted.rollback();
        sender.send(transacted.createTextMessage("committed"));
        send("outside");
        hear(consumer, "outside");
        transacted.commit();
        hear(consumer, "committed");
        equal(consumer.receiveNoWait(), null, "what is left");
    }

    void transactedReceive() throws Exception {
        Queue done = session.createQueue(fresh());
        send("order");
        try (var transacted = connection.createSession(Session.SESSION_TRANSACTED)) {
            var consumer = transacted.createConsumer(queue);
            hear(consumer, "order");
            transacted.rollback();
            equal(hear(consumer, "order").getJMSRedelivered(), true, "JMSRedelivered");
            transacted.createProducer(done).send(transacted.createTextMessage("invoice"));
            transacted.commit();
        }
        hear(session.createConsumer(done), "invoice");
        equal(session.createConsumer(queue).receiveNoWait(), null, "what is left");
    }

    void browser() throws Exception {
        send("first");
        send("second");
        var shown = new ArrayList<String>();
        try (var browser = session.createBrowser(queue)) {
            for (var all = browser.getEnumeration(); all.hasMoreElements(); ) shown.add(((TextMessage) all.nextElement()).getText());
        }
        equal(shown, List.of("first", "second"), "what the browser shows");
        equal(hear(session.createConsumer(queue), "first").getJMSRedelivered(), false, "JMSRedelivered");
    }

    void delay() throws Exception {
        var consumer = session.createConsumer(queue);
        long began = System.currentTimeMillis();
        producer.setDeliveryDelay(500);
        send("later");
        hear(consumer, "later");
        equal(System.currentTimeMillis() - began >= 500, true, "whether the delay has passed");
    }

    void topic() throws Exception {
        Topic topic = session.createTopic(fresh());
        var subscribers = List.of(session.createConsumer(topic), session.createConsumer(topic));
        session.createProducer(topic).send(session.createTextMessage("news"));
        session.createProducer(null).send(topic, session.createTextMessage("more news"));
        for (var subscriber : subscribers) {
            hear(subscriber, "news");
            hear(subscriber, "more news");
        }
        session.createProducer(session.createTopic(fresh())).send(session.createTextMessage("for nobody"));
    }

    void selected() throws Exception {
        Topic topic = session.createTopic(fresh());
        var relay = session.createProducer(null);
        var selectors = List.of(
            "count BETWEEN 2 AND 3 AND colour LIKE 'gr_n'", "urgent OR absent > 1", "NOT (count = '2') AND price * 2 > 4.5",
            "JMSPriority > 4 AND JMSDeliveryMode = 'PERSISTENT' AND JMSTimestamp > 0", "JMSType IN ('order') AND JMSCorrelationID = 'call'",
            "JMSXGroupID = 'north' AND JMSMessageID LIKE 'ID:%'");
        var subscribers = new ArrayList<MessageConsumer>();
        for (String selector : selectors) subscribers.add(session.createConsumer(topic, selector));
        for (Destination to : List.of(topic, queue)) {
            var other = session.createTextMessage("other");
            other.setStringProperty("count", "2");
            other.setBooleanProperty("urgent", false);
            relay.send(to, other);
            var wanted = session.createTextMessage("wanted");
            wanted.setShortProperty("count", (short) 2);
            wanted.setFloatProperty("price", 2.5f);
            wanted.setBooleanProperty("urgent", true);
            wanted.setStringProperty("colour", "gr\u00fcn");
            wanted.setStringProperty("JMSXGroupID", "north");
            wanted.setJMSType("order");
            wanted.setJMSCorrelationID("call");
            relay.send(to, wanted, DeliveryMode.PERSISTENT, 7, 0);
        }
        for (var subscriber : subscribers) hear(subscriber, "wanted");
        for (String selector : selectors) {
            var shown = new ArrayList<String>();
            try (var browser = session.createBrowser(queue, selector)) {
                for (var all = browser.getEnumeration(); all.hasMoreElements(); ) shown.add(((TextMessage) all.nextElement()).getText());
            }
            equal(shown, List.of("wanted"), "what a browser shows for " + selector);
        }
    }

    void noLocal() throws Exception {
        Topic topic = session.createTopic(fresh());
        var subscriber = session.createConsumer(topic, null, true);
        session.createProducer(topic).send(session.createTextMessage("own"));
        var transacted = connection.createSession(Session.SESSION_TRANSACTED);
        transacted.createProducer(topic).send(session.createTextMessage("own, in a transaction"));
        transacted.commit();
        try (var other = new JmsConnectionFactory("amqp://" + System.getenv("AMQP_ADDRESS")).createContext("guest", "guest")) {
            other.createProducer().send(topic, "foreign");
        }
        hear(subscriber, "foreign");
    }

    void selector() {
        try {
            session.createConsumer(queue, "count > 1");
        } catch (JMSException e) {
            if (e.getMessage().contains("selector")) return;
            throw new AssertionError(e);
        }
        throw new AssertionError("the selector was accepted");
    }

    static String fresh() {
        return System.getenv("NAME_PREFIX") + ".jms." + UUID.randomUUID();
    }

    void send(String text) throws JMSException {
        producer.send(session.createTextMessage(text));
    }

    static Message next(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(PATIENCE), "no message has come");
    }

    static Message hear(MessageConsumer consumer, String want) throws JMSException {
        Message m = next(consumer);
        equal(m.getBody(String.class), want, "the message");
        return m;
    }

    static void equal(Object got, Object want, String what) {
        if (!Objects.equals(got, want)) throw new AssertionError(what + " is " + got + ", want " + want);
    }
}
