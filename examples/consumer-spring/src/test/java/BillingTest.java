import static org.junit.jupiter.api.Assertions.assertEquals;

import example.Billing;
import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

@SpringBootTest(classes = {Billing.class, BillingTest.Topics.class})
class BillingTest {
    @RegisterExtension static final Ackproxy ackproxy = new Ackproxy("purchases", "billing");

    @DynamicPropertySource
    static void connect(DynamicPropertyRegistry properties) {
        properties.add("spring.kafka.bootstrap-servers", () -> ackproxy.bootstrap);
    }

    @TestConfiguration
    static class Topics {
        @Bean
        NewTopic invoices() {
            return new NewTopic("invoices", 3, (short) 1);
        }
    }

    @Autowired KafkaAdmin kafka;

    @ParameterizedTest
    @ValueSource(strings = {"request", "response"})
    void settlesAPurchaseDespiteAFailedAcknowledgement(String phase) throws Exception {
        assertEquals(3, kafka.describeTopics("invoices").get("invoices").partitions().size());
        ackproxy.failNextAcknowledgement("INVALID_RECORD_STATE", phase);
        long offset = buy("{\"id\": \"p-1\", \"quantity\": 2, \"priceCents\": 50}");
        while (!ackproxy.accepted(offset)) Thread.sleep(50);
    }

    private long buy(String purchase) throws Exception {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", ackproxy.bootstrap), new StringSerializer(), new StringSerializer())) {
            return producer.send(new ProducerRecord<>("purchases", purchase)).get().offset();
        }
    }
}
