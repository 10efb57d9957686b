import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A share consumer that works on each record exactly once, even when acknowledgements fail. With "careless" as the second argument it has a common bug, and
 * loses records. The environment variable WORK_MS sets how long the work on a record takes.
 */
public class Consumer {
    static volatile boolean stop;

    public static void main(String[] args) throws Exception {
        boolean careless = args.length > 1 && args[1].equals("careless");
        long workMs = Long.parseLong(System.getenv().getOrDefault("WORK_MS", "0"));
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stop = true;
            try {
                main.join(5000);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            }
        }));
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", "orders", "share.acknowledgement.mode", "explicit", "max.poll.records", "10");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            Set<String> done = new HashSet<>(); // a real consumer saves this in its database, in the same transaction as its work
            while (!stop) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
                if (careless) {
                    trust(consumer, records);
                    continue;
                }
                for (ConsumerRecord<String, String> r : records) {
                    if (done.add(r.key())) {
                        Thread.sleep(workMs);
                        System.out.println(r.key()); // the work is done
                    }
                    consumer.acknowledge(r);
                }
            }
        }
    }

    /** The bug: accepts records first, and works only on those whose acknowledgement succeeded. It expects the others to come again. */
    static void trust(KafkaShareConsumer<String, String> consumer, ConsumerRecords<String, String> records) {
        records.forEach(consumer::acknowledge);
        Map<TopicIdPartition, java.util.Optional<KafkaException>> said = consumer.commitSync();
        for (ConsumerRecord<String, String> r : records) {
            boolean failed = said.entrySet().stream().anyMatch(e -> e.getKey().partition() == r.partition() && e.getValue().isPresent());
            if (!failed) System.out.println(r.key()); // this is the work
        }
    }
}
