import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.ByteBuffer;
import java.time.*;
import java.util.*;
import org.apache.avro.*;
import org.apache.avro.data.TimeConversions.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

/** Parses schemas and reads their records, with all logical types. See java_avro.py. */
public class JavaAvro {
  static final GenericData DATA = new GenericData();

  public static void main(String[] arguments) throws Exception {
    List.of(new Conversions.DecimalConversion(), new Conversions.BigDecimalConversion(),
        new Conversions.UUIDConversion(), new DateConversion(), new TimeMillisConversion(),
        new TimeMicrosConversion(), new TimestampMillisConversion(), new TimestampMicrosConversion(),
        new TimestampNanosConversion(), new LocalTimestampMillisConversion(),
        new LocalTimestampMicrosConversion(), new LocalTimestampNanosConversion())
        .forEach(DATA::addLogicalTypeConversion);
    ObjectMapper json = new ObjectMapper();
    List<Object> results = new ArrayList<>();
    for (JsonNode request : json.readTree(System.in)) {
      Map<String, Object> result = new HashMap<>();
      try {
        Schema schema = new Schema.Parser().parse(request.get(0).asText());
        result.put("text", schema.toString());
        List<Object> values = new ArrayList<>();
        for (JsonNode datum : request.get(1)) {
          BinaryDecoder in = DecoderFactory.get().binaryDecoder(datum.binaryValue(), null);
          values.add(shown(schema, new GenericDatumReader<>(schema).read(null, in)));
          if (!in.isEnd()) throw new IllegalStateException("bytes are left");
        }
        result.put("values", values);
      } catch (Exception | StackOverflowError e) {
        result.put("error", e.toString());
      }
      results.add(result);
    }
    json.writeValue(System.out, results);
  }

  static Object shown(Schema schema, Object value) {
    if (value == null) return null;
    LogicalType logical = schema.getLogicalType();
    Conversion<?> conversion = logical == null ? null : DATA.getConversionFor(logical);
    if (conversion != null) {
      return Conversions.convertToLogicalType(value, schema, logical, conversion).toString();
    }
    Map<String, Object> members = new LinkedHashMap<>();
    switch (schema.getType()) {
      case UNION:
        Schema branch = schema.getTypes().get(GenericData.get().resolveUnion(schema, value));
        return Map.of(branch.getFullName(), shown(branch, value));
      case RECORD:
        for (Schema.Field field : schema.getFields()) {
          members.put(field.name(), shown(field.schema(), ((IndexedRecord) value).get(field.pos())));
        }
        return members;
      case MAP:
        ((Map<?, ?>) value).forEach((k, v) -> members.put(k.toString(), shown(schema.getValueType(), v)));
        return members;
      case ARRAY:
        return ((List<?>) value).stream().map(item -> shown(schema.getElementType(), item)).toArray();
      case FIXED:
        return ((GenericFixed) value).bytes();
      case BYTES:
        return ((ByteBuffer) value).array();
      case STRING:
      case ENUM:
        return value.toString();
      default:
        return value;
    }
  }
}
