package example;

import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ShareKafkaListenerContainerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import tools.jackson.databind.json.JsonMapper;

/** Reads purchases as JSON, and writes an invoice for each. Nothing in it is specific to ackproxy. */
@SpringBootApplication
public class Billing {
    record Purchase(String id, int quantity, int priceCents) {}

    record Invoice(String purchase, int totalCents) {}

    private final KafkaTemplate<String, Invoice> invoices;
    private final String invoiceTopic;

    Billing(KafkaTemplate<String, Invoice> invoices, @Value("${billing.invoices}") String invoiceTopic) {
        this.invoices = invoices;
        this.invoiceTopic = invoiceTopic;
    }

    public static void main(String[] args) {
        SpringApplication.run(Billing.class, args);
    }

    @Bean
    static ShareKafkaListenerContainerFactory<String, String> queue(@Value("${spring.kafka.bootstrap-servers}") String brokers) {
        var factory = new ShareKafkaListenerContainerFactory<>(new SurvivingConsumerFactory(Map.of("bootstrap.servers", brokers)));
        // By default Spring rejects a record after any exception, even if only the invoice could not be sent.
        factory.setShareConsumerRecordRecoverer((record, error) -> AcknowledgeType.RELEASE);
        return factory;
    }

    @KafkaListener(topics = "${billing.purchases}", groupId = "${billing.group}", concurrency = "${billing.threads}",
            containerFactory = "queue")
    void bill(ConsumerRecord<String, String> record) {
        Purchase purchase = JsonMapper.shared().readValue(record.value(), Purchase.class);
        // Spring accepts the record when this method returns, so wait until the invoice is stored.
        invoices.send(invoiceTopic, record.key(), new Invoice(purchase.id(), purchase.quantity() * purchase.priceCents())).join();
    }
}
