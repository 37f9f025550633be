package shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.modulith.events.ApplicationModuleListener;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;

/** Usage: ModulithWriter JDBC_URL N... Publishes an event for each N, to an empty listener. */
@SpringBootApplication
public class ModulithWriter {
  public record OrderPlaced(String order, int n) {}

  @Component
  public static class Outbox {
    @ApplicationModuleListener(id = "orders")
    public void on(OrderPlaced event) {}
  }

  public static void main(String[] args) {
    System.setProperty("spring.datasource.url", args[0]);
    System.setProperty("spring.task.execution.shutdown.await-termination", "true");
    try (var context = SpringApplication.run(ModulithWriter.class)) {
      var transactions = context.getBean(TransactionTemplate.class);
      for (int i = 1; i < args.length; i++) {
        var event = new OrderPlaced("order-1", Integer.parseInt(args[i]));
        transactions.executeWithoutResult(t -> context.publishEvent(event));
      }
    }
  }
}
