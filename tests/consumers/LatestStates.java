// Builds a KTable of a topic, and prints its whole store whenever it has the key "end".

import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.QueryableStoreTypes;
import org.apache.kafka.streams.state.Stores;

public class LatestStates {
    public static void main(String[] args) throws InterruptedException {
        var builder = new StreamsBuilder();
        builder.table(args[1], Consumed.with(Serdes.String(), Serdes.String()),
                Materialized.as(Stores.inMemoryKeyValueStore("states")));
        var settings = new Properties();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "states-" + args[1]);
        settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        settings.put("isolation.level", "read_committed");
        var streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        while (true) {
            Thread.sleep(200);
            try {
                var store = streams.store(StoreQueryParameters.fromNameAndType(
                        "states", QueryableStoreTypes.<String, String>keyValueStore()));
                System.out.println("running");
                if (store.get("end") != null) {
                    try (var all = store.all()) {
                        all.forEachRemaining(one -> System.out.println(one.key + " = " + one.value));
                    }
                    System.out.println("complete");
                }
            } catch (InvalidStateStoreException e) {
                System.out.println("starting");
            }
        }
    }
}
