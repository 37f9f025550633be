package shop;

import io.eventuate.tram.messaging.common.Message;
import io.eventuate.tram.messaging.producer.MessageBuilder;
import io.eventuate.tram.messaging.producer.MessageProducer;
import io.eventuate.tram.spring.messaging.producer.jdbc.TramMessageProducerJdbcConfiguration;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Import;

/** Usage: EventuateWriter JDBC_URL N... Sends a message with an event's headers for each N. */
@SpringBootApplication
@Import(TramMessageProducerJdbcConfiguration.class)
public class EventuateWriter {
  public static void main(String[] args) {
    System.setProperty("spring.datasource.url", args[0]);
    System.setProperty("spring.datasource.driver-class-name", "org.postgresql.Driver");
    try (var context = SpringApplication.run(EventuateWriter.class)) {
      for (int i = 1; i < args.length; i++) {
        var message =
            MessageBuilder.withPayload("{\"n\":" + args[i] + "}")
                .withHeader(Message.PARTITION_ID, "order-1")
                .withHeader("event-type", "shop.OrderPlaced")
                .build();
        context.getBean(MessageProducer.class).send("shop.Order", message);
      }
    }
  }
}
