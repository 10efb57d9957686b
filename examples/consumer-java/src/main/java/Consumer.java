import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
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
    static boolean careless;

    /** The work on a record. */
    interface Work {
        void on(String key);
    }

    public static void main(String[] args) throws Exception {
        careless = args.length > 1 && args[1].equals("careless");
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stop = true;
            try {
                main.join(5000);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            }
        }));
        consume(args[0], "orders", System.out::println, () -> stop);
    }

    /** Calls work with the key of each record. name is that of the topic and of the group. */
    static void consume(String bootstrap, String name, Work work, Callable<Boolean> until) throws Exception {
        long workMs = Long.parseLong(System.getenv().getOrDefault("WORK_MS", "0"));
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", name, "share.acknowledgement.mode", "explicit", "max.poll.records", "10");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            Set<String> done = new HashSet<>(); // a real consumer saves this in its database, in the same transaction as its work
            while (!until.call()) {
                ConsumerRecords<String, String> records = poll(consumer);
                if (careless) {
                    trust(consumer, records, work);
                    continue;
                }
                for (ConsumerRecord<String, String> r : records) {
                    if (done.add(r.key())) {
                        Thread.sleep(workMs);
                        work.on(r.key());
                    }
                    consumer.acknowledge(r);
                }
            }
        }
    }

    /** Polls, and goes on when a broker cannot read a partition, because the others still have records. */
    static ConsumerRecords<String, String> poll(KafkaShareConsumer<String, String> consumer) throws InterruptedException {
        try {
            return consumer.poll(Duration.ofMillis(200));
        } catch (KafkaException e) {
            // The client has no class for CORRUPT_MESSAGE, and other errors may be fatal.
            if (!String.valueOf(e.getMessage()).contains("corrupt message")) throw e;
            System.err.println(e.getMessage());
            Thread.sleep(100);
            return ConsumerRecords.empty();
        }
    }

    /** The bug: accepts records first, and works only on those whose acknowledgement succeeded. It expects the others to come again. */
    static void trust(KafkaShareConsumer<String, String> consumer, ConsumerRecords<String, String> records, Work work) {
        records.forEach(consumer::acknowledge);
        Map<TopicIdPartition, java.util.Optional<KafkaException>> said = consumer.commitSync();
        for (ConsumerRecord<String, String> r : records) {
            boolean failed = said.entrySet().stream().anyMatch(e -> e.getKey().partition() == r.partition() && e.getValue().isPresent());
            if (!failed) work.on(r.key());
        }
    }
}
