import java.time.Duration;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Prints the committed records of topics, one per line. Arguments: the brokers, then topics. */
public class JavaConsumer {
  public static void main(String[] arguments) {
    Map<String, Object> settings =
        Map.of(
            "bootstrap.servers", arguments[0],
            "isolation.level", "read_committed",
            "check.crcs", true,
            "fetch.max.wait.ms", 10);
    var bytes = new ByteArrayDeserializer();
    var out = new StringBuilder();
    try (var consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
      for (String topic : List.of(arguments).subList(1, arguments.length)) {
        for (int number = 0; number < consumer.partitionsFor(topic).size(); number++) {
          read(consumer, new TopicPartition(topic, number), out);
        }
      }
    }
    System.out.print(out);
  }

  static void read(KafkaConsumer<byte[], byte[]> consumer, TopicPartition at, StringBuilder out) {
    consumer.assign(List.of(at));
    consumer.seek(at, 0);
    long end = consumer.endOffsets(List.of(at)).get(at);
    while (consumer.position(at) < end) {
      for (var record : consumer.poll(Duration.ofMillis(20))) {
        out.append(at.topic() + " " + at.partition() + " " + record.offset());
        out.append(" " + record.timestamp() + " " + hex(record.key()) + " " + hex(record.value()));
        for (var header : record.headers()) {
          out.append(" " + header.key() + "=" + hex(header.value()));
        }
        out.append("\n");
      }
    }
  }

  static String hex(byte[] data) {
    return data == null ? "null" : "x" + HexFormat.of().formatHex(data);
  }
}
