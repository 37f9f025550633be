// Kafka Streams: each customer's total, from CloudEvents envelopes (records.format: json).

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;

final ObjectMapper json = new ObjectMapper().enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS);

void main() {
    var builder = new StreamsBuilder();
    builder.stream("shop.orders", Consumed.with(Serdes.String(), Serdes.String()))
            .mapValues(this::parse)
            .filter((order, event) -> event.get("type").asText().equals("OrderPlaced"))
            .map((order, event) -> KeyValue.pair(event.at("/data/customer").asText(), cents(event)))
            .groupByKey(Grouped.with(Serdes.String(), Serdes.Long()))
            .reduce(Long::sum)
            .toStream()
            .foreach((customer, cents) -> IO.println(customer + ", " + BigDecimal.valueOf(cents, 2)));

    var settings = new Properties();
    settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "shop.totals");
    settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, "localhost:9092");
    // This implies read_committed. Without it, Kafka Streams reads aborted records.
    settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
    // Prints every update.
    settings.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);

    var streams = new KafkaStreams(builder.build(), settings);
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
}

long cents(JsonNode event) {
    return event.at("/data/amount").decimalValue().movePointRight(2).longValueExact();
}

JsonNode parse(String value) {
    try {
        return json.readTree(value);
    } catch (IOException e) {
        throw new UncheckedIOException(e);
    }
}
