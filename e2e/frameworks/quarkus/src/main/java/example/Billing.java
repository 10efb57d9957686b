package example;

import io.smallrye.common.annotation.Blocking;
import io.smallrye.common.annotation.Identifier;
import jakarta.enterprise.context.ApplicationScoped;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.eclipse.microprofile.config.inject.ConfigProperty;
import org.eclipse.microprofile.reactive.messaging.Incoming;

/** Writes an invoice for each purchase, as the Spring example does. Nothing in it is specific to ackproxy. */
@ApplicationScoped
public class Billing {
    private final Producer<String, String> invoices;
    private final String invoiceTopic;

    Billing(@Identifier("default-kafka-broker") Map<String, Object> kafka,
            @ConfigProperty(name = "billing.invoices") String invoiceTopic) {
        this.invoices = new KafkaProducer<>(kafka, new StringSerializer(), new StringSerializer());
        this.invoiceTopic = invoiceTopic;
    }

    /** Quarkus accepts the record when this method returns, and rejects the record after an exception. */
    @Incoming("purchases")
    @Blocking
    void bill(ConsumerRecord<String, String> purchase) throws ExecutionException, InterruptedException {
        invoices.send(new ProducerRecord<>(invoiceTopic, purchase.key(), purchase.value())).get();
    }
}
