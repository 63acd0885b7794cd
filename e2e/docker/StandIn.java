import com.rabbitmq.client.ConnectionFactory;
import org.testcontainers.rabbitmq.RabbitMQContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image by the recipe of docs/operate/containers.md, and prints a message that went through it. */
public class StandIn {
    public static void main(String[] args) throws Exception {
        try (var broker = new RabbitMQContainer(DockerImageName.parse("polylog").asCompatibleSubstituteFor("rabbitmq"))) {
            broker.start();
            var factory = new ConnectionFactory();
            factory.setUri(broker.getAmqpUrl());
            try (var connection = factory.newConnection()) {
                var channel = connection.createChannel();
                channel.confirmSelect();
                channel.queueDeclare("orders", true, false, false, null);
                channel.basicPublish("", "orders", null, "hello".getBytes());
                channel.waitForConfirmsOrDie(30_000);
                System.out.println(new String(channel.basicGet("orders", true).getBody()));
            }
        }
    }
}
