import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class AcknowledgementTest {
    @RegisterExtension final Ackproxy ackproxy = new Ackproxy();

    @ParameterizedTest
    @ValueSource(strings = {"request", "response"})
    void processedOnce(String phase) throws Exception {
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", ackproxy.bootstrap), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(ackproxy.name, "order-1", "")).get();
        }
        ackproxy.failNextAcknowledgement("INVALID_RECORD_STATE", phase);
        List<String> processed = new ArrayList<>();
        Consumer.consume(ackproxy.bootstrap, ackproxy.name, processed::add, () -> ackproxy.accepted(0));
        assertEquals(List.of("order-1"), processed);
    }
}
