import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Commits a transaction for each client id, and prints the results. Arguments: BOOTSTRAP TOPIC CLIENT_ID... */
public class Transaction {
    public static void main(String[] args) {
        var results = new StringBuilder();
        for (int i = 2; i < args.length; i++) {
            Map<String, Object> config = Map.of("bootstrap.servers", args[0], "client.id", args[i], "transactional.id", args[i]);
            var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
            String result = "ok";
            try {
                producer.initTransactions();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(args[1], "value")).get();
                producer.commitTransaction();
            } catch (Exception e) {
                for (Throwable cause = e; cause != null; cause = cause.getCause()) result = cause.getClass().getSimpleName();
            }
            producer.close(Duration.ZERO);
            results.append(args[i] + ": " + result + "\n");
        }
        System.out.print(results);
    }
}
