package shop;

import java.sql.DriverManager;
import org.axonframework.common.transaction.NoTransactionManager;
import org.axonframework.eventhandling.GenericDomainEventMessage;
import org.axonframework.eventsourcing.eventstore.jdbc.JdbcEventStorageEngine;
import org.axonframework.eventsourcing.eventstore.jdbc.PostgresEventTableFactory;
import org.axonframework.serialization.json.JacksonSerializer;

/** Usage: AxonWriter JDBC_URL N... Appends the Nth event of an aggregate for each N. */
public class AxonWriter {
  public record OrderPlaced(int n) {}

  public static void main(String[] args) {
    var serializer = JacksonSerializer.defaultSerializer();
    var engine =
        JdbcEventStorageEngine.builder()
            .eventSerializer(serializer)
            .snapshotSerializer(serializer)
            .connectionProvider(() -> DriverManager.getConnection(args[0]))
            .transactionManager(NoTransactionManager.INSTANCE)
            .build();
    engine.createSchema(PostgresEventTableFactory.INSTANCE);
    for (int i = 1; i < args.length; i++) {
      int n = Integer.parseInt(args[i]);
      engine.appendEvents(
          new GenericDomainEventMessage<>("Order", "order-1", n - 1, new OrderPlaced(n)));
    }
  }
}
