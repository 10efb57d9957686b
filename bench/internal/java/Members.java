import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Runs a member for each of several share groups, one at a time. They share a process, so that Java has compiled the same code for all.
 * A line of the input has bootstrap address, group, topic and a number of records. The line of output that follows has the records,
 * Rejects and polls that the member has needed to acknowledge at least that many.
 */
public class Members {
    static final int REJECT_EVERY = 100;

    public static void main(String[] args) throws Exception {
        Map<String, KafkaShareConsumer<byte[], byte[]>> members = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            KafkaShareConsumer<byte[], byte[]> member = members.computeIfAbsent(words[1], group -> join(words[0], group, words[2]));
            System.out.println(consume(member, Long.parseLong(words[3])));
        }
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

    static String consume(KafkaShareConsumer<byte[], byte[]> member, long wanted) {
        long records = 0;
        long rejects = 0;
        long polls = 0;
        while (records < wanted) {
            ConsumerRecords<byte[], byte[]> polled = member.poll(Duration.ofSeconds(1));
            if (!polled.isEmpty()) polls++;
            for (ConsumerRecord<byte[], byte[]> record : polled) {
                records++;
                boolean rejected = records % REJECT_EVERY == 0;
                if (rejected) rejects++;
                member.acknowledge(record, rejected ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
            }
        }
        for (Optional<KafkaException> error : member.commitSync().values()) error.ifPresent(Members::fail);
        return records + " " + rejects + " " + polls;
    }

    /** A proxy that fails acknowledgements must get no result. */
    static void fail(Exception error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
