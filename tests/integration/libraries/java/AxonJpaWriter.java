package shop;

import org.axonframework.eventhandling.GenericDomainEventMessage;
import org.axonframework.eventsourcing.eventstore.EventStore;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.transaction.support.TransactionTemplate;

/** Usage: AxonJpaWriter JDBC_URL N... Appends the Nth event of an aggregate for each N. */
@SpringBootApplication
public class AxonJpaWriter {
  public record OrderPlaced(int n) {}

  /** Maps binary large objects to bytea instead of oid. */
  public static class ByteaDialect extends org.hibernate.dialect.PostgreSQLDialect {
    @Override
    protected String columnType(int code) {
      return code == java.sql.Types.BLOB ? "bytea" : super.columnType(code);
    }

    @Override
    public void contributeTypes(
        org.hibernate.boot.model.TypeContributions types,
        org.hibernate.service.ServiceRegistry services) {
      super.contributeTypes(types, services);
      var binary = org.hibernate.type.descriptor.jdbc.BinaryJdbcType.INSTANCE;
      types.getTypeConfiguration().getJdbcTypeRegistry().addDescriptor(java.sql.Types.BLOB, binary);
    }
  }

  public static void main(String[] args) {
    System.setProperty("spring.datasource.url", args[0]);
    System.setProperty("spring.jpa.hibernate.ddl-auto", "update");
    System.setProperty("axon.axonserver.enabled", "false");
    System.setProperty("axon.serializer.general", "jackson");
    try (var context = SpringApplication.run(AxonJpaWriter.class)) {
      var store = context.getBean(EventStore.class);
      for (int i = 1; i < args.length; i++) {
        int n = Integer.parseInt(args[i]);
        var event = new GenericDomainEventMessage<>("Order", "order-1", n - 1, new OrderPlaced(n));
        context.getBean(TransactionTemplate.class).executeWithoutResult(t -> store.publish(event));
      }
    }
  }
}
