import org.springframework.amqp.core.Message;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.core.RabbitTemplate;

/** Drain QUEUE: prints the body of each message, as the Java client and Spring decode it, for python/odd_records.py. */
public class Drain {
    public static void main(String[] args) {
        var factory = new CachingConnectionFactory(java.net.URI.create("amqp://" + System.getenv("AMQP_ADDRESS")));
        try {
            var template = new RabbitTemplate(factory);
            for (Message m; (m = template.receive(args[0])) != null; ) System.out.println(new String(m.getBody()));
        } finally {
            factory.destroy();
        }
    }
}
