import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ShareKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultShareConsumerFactory;

/** Worker as a listener with Spring's defaults, which reject a record after any exception. */
@EnableKafka
public class SpringWorker {
    private static String[] arguments;

    public static void main(String[] args) throws InterruptedException {
        arguments = args;
        System.setProperty("group", args[1]);
        System.setProperty("topics", args[2]);
        try (var _ = new AnnotationConfigApplicationContext(SpringWorker.class)) {
            Thread.currentThread().join();
        }
    }

    @Bean
    static ShareKafkaListenerContainerFactory<String, String> queue() {
        return new ShareKafkaListenerContainerFactory<>(new DefaultShareConsumerFactory<String, String>(Worker.config(arguments)));
    }

    @KafkaListener(topics = "#{'${topics}'.split(',')}", groupId = "${group}", containerFactory = "queue")
    void work(ConsumerRecord<String, String> record) {
        if (!Worker.attempt(record, arguments)) {
            throw new IllegalStateException("the provider is down");
        }
    }
}
