import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.qpid.jms.JmsConnectionFactory;

/** Sends three orders to a JMS queue. A listener fails once at the last, and gets it again. */
public class Listener {
    static final String AMQP = System.getenv().getOrDefault("AMQP_ADDRESS", "127.0.0.1:5672");
    static final List<String> ORDERS = List.of("tea", "milk", "bread");

    public static void main(String[] args) throws Exception {
        var factory = new JmsConnectionFactory("guest", "guest", "amqp://" + AMQP);
        try (var sender = factory.createContext(); var worker = factory.createContext(JMSContext.SESSION_TRANSACTED)) {
            var queue = sender.createQueue("jms-orders"); // the broker declares it if it is missing
            for (String order : ORDERS) {
                sender.createProducer().send(queue, order); // returns once the message is on disk
                System.out.println("sent " + order);
            }

            var left = new CountDownLatch(ORDERS.size());
            worker.createConsumer(queue).setMessageListener(message -> {
                try {
                    String order = message.getBody(String.class);
                    if (order.equals("bread") && !message.getJMSRedelivered()) {
                        throw new JMSException("out of bread");
                    }
                    System.out.println("worked " + order + " in delivery " + message.getIntProperty("JMSXDeliveryCount"));
                    worker.commit(); // acknowledges the message
                    left.countDown();
                } catch (JMSException e) {
                    System.out.println("rolled back: " + e.getMessage());
                    worker.rollback();
                }
            });
            left.await();
        }
    }
}
