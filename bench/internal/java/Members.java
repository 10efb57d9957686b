import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs a member for each of several share groups. They share a process, so that Java has compiled the same code for all.
 * A line of the input has a number of records, and then bootstrap address, group, topic and DLQ topic (or -) of each member that consumes them at the same time.
 * Each member answers with a line: the records, Rejects and polls that it has needed to acknowledge at least that many, and the median
 * of the microseconds since the time that begins a record's value.
 */
public class Members {
    static final int REJECT_EVERY = 100;
    static final int LATENCY_SAMPLES = 4000;

    public static void main(String[] args) throws Exception {
        Map<String, KafkaShareConsumer<byte[], byte[]>> members = new HashMap<>();
        Map<String, DeadLetters> ownLetters = new HashMap<>();
        ExecutorService threads = Executors.newCachedThreadPool();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            List<Future<String>> results = new ArrayList<>();
            for (int i = 1; i < words.length; i += 4) {
                String bootstrap = words[i];
                String topic = words[i + 2];
                KafkaShareConsumer<byte[], byte[]> member = members.computeIfAbsent(words[i + 1], group -> join(bootstrap, group, topic));
                String dlqTopic = words[i + 3];
                DeadLetters letters = dlqTopic.equals("-") ? null : ownLetters.computeIfAbsent(words[i + 1], group -> new DeadLetters(bootstrap, dlqTopic));
                results.add(threads.submit(() -> consume(member, letters, Integer.parseInt(words[0]))));
            }
            try {
                for (Future<String> result : results) System.out.println(result.get());
            } catch (ExecutionException error) {
                fail(error);
            }
        }
        threads.shutdown();
    }

    static KafkaShareConsumer<byte[], byte[]> join(String bootstrap, String group, String topic) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("group.id", group);
        settings.put("share.acknowledgement.mode", "explicit");
        KafkaShareConsumer<byte[], byte[]> member = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        member.setAcknowledgementCommitCallback((offsets, error) -> {
            if (error != null) fail(error);
        });
        member.subscribe(List.of(topic));
        return member;
    }

    static String consume(KafkaShareConsumer<byte[], byte[]> member, DeadLetters letters, int wanted) {
        long[] latencies = new long[Math.min(wanted, LATENCY_SAMPLES)];
        long records = 0;
        long rejects = 0;
        long polls = 0;
        while (records < wanted) {
            ConsumerRecords<byte[], byte[]> polled = member.poll(Duration.ofSeconds(1));
            if (!polled.isEmpty()) polls++;
            long now = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
            for (ConsumerRecord<byte[], byte[]> record : polled) {
                if (records < latencies.length) latencies[(int) records] = now - ByteBuffer.wrap(record.value()).getLong();
                records++;
                boolean rejected = records % REJECT_EVERY == 0;
                if (rejected) rejects++;
                if (rejected && letters != null) letters.send(record);
                member.acknowledge(record, rejected ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
            }
            if (letters != null) letters.producer.flush(); // the next poll sends the Rejects
        }
        for (Optional<KafkaException> error : member.commitSync().values()) error.ifPresent(Members::fail);
        Arrays.sort(latencies);
        return records + " " + rejects + " " + polls + " " + latencies[latencies.length / 2];
    }

    /** The dead letters of an application that writes them itself, without headers. */
    static class DeadLetters {
        final KafkaProducer<byte[], byte[]> producer;
        final String topic;

        DeadLetters(String bootstrap, String topic) {
            this.producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", bootstrap), new ByteArraySerializer(), new ByteArraySerializer());
            this.topic = topic;
        }

        void send(ConsumerRecord<byte[], byte[]> record) {
            producer.send(new ProducerRecord<>(topic, record.key(), record.value()), (stored, error) -> {
                if (error != null) fail(error);
            });
        }
    }

    /** A proxy that fails acknowledgements must get no result. */
    static void fail(Exception error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
