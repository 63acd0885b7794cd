import java.net.ServerSocket;
import java.util.List;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;

/** Starts the image for Kafka and MQTT by the recipe of docs/operate/containers.md, and runs a script with both ports. */
public class Recipe {
    public static void main(String[] args) throws Exception {
        int port;
        try (var free = new ServerSocket(0)) { port = free.getLocalPort(); }
        var broker = new GenericContainer<>("polylog").withExposedPorts(9092, 1883, 15672)
            .waitingFor(Wait.forHttp("/readyz").forPort(15672));
        broker.setPortBindings(List.of("127.0.0.1:" + port + ":9092"));
        broker.withEnv("POLYLOG_KAFKA_ADVERTISE", "127.0.0.1:" + port).start();
        try (broker) {
            new ProcessBuilder("sh", "-ec", args[0], "sh", "" + port, "" + broker.getMappedPort(1883)).inheritIO().start().waitFor();
        }
    }
}
