import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The counterpart of worker.py, with the same arguments and output. */
public class Worker {
    public static void main(String[] args) {
        var config = config(args);
        config.put("share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<String, String>(config)) {
            consumer.subscribe(List.of(args[2].split(",")));
            while (true) {
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    consumer.acknowledge(record, attempt(record, args) ? AcknowledgeType.ACCEPT : AcknowledgeType.RELEASE);
                }
            }
        }
    }

    static Map<String, Object> config(String[] args) {
        return new HashMap<>(Map.of(
                "bootstrap.servers", args[0],
                "group.id", args[1],
                "key.deserializer", StringDeserializer.class,
                "value.deserializer", StringDeserializer.class,
                "security.protocol", "SASL_PLAINTEXT",
                "sasl.mechanism", "PLAIN",
                "sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
                        + "username=\"app\" password=\"" + args[4] + "\";"));
    }

    static boolean attempt(ConsumerRecord<String, String> record, String[] args) {
        boolean fails = record.value().equals("poison") || Files.exists(Path.of(args[3]));
        System.out.println("attempt " + record.value() + " " + record.topic() + "/" + record.partition() + "/" + record.offset()
                + (fails ? " failed" : " finished"));
        return !fails;
    }
}
