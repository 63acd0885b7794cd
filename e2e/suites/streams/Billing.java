import java.util.Map;
import java.util.Properties;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * Writes a bill for each order, and counts the orders of each key, exactly once. Streams copies an
 * order's headers to both results, as it does by default.
 *
 * <p>Arguments: the broker's address, a folder for the state, and more settings as NAME=VALUE.
 */
public class Billing {
    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.putAll(Map.of(
            "bootstrap.servers", args[0],
            "state.dir", args[1],
            "application.id", "billing",
            "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class,
            // The next process then takes over soon after a kill.
            "session.timeout.ms", "6000",
            "heartbeat.interval.ms", "500"));
        for (int i = 2; i < args.length; i++) {
            String[] setting = args[i].split("=", 2);
            settings.put(setting[0], setting[1]);
        }

        StreamsBuilder topology = new StreamsBuilder();
        KStream<String, String> orders = topology.stream("orders");
        orders.mapValues(order -> "bill " + order).to("bills");
        orders.groupByKey()
            .count(Materialized.<String, Long>as(Stores.persistentKeyValueStore("counts")).withCachingDisabled())
            .toStream().mapValues(count -> Long.toString(count - 1)).to("counts");
        KafkaStreams streams = new KafkaStreams(topology.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close)); // a clean stop keeps the state
        streams.start();
    }
}
