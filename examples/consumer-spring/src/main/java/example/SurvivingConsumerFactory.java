package example;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.ShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.kafka.core.DefaultShareConsumerFactory;

/** Makes consumers that go on when a broker cannot read a partition. Spring would stop the listener for good, also for all other partitions. */
class SurvivingConsumerFactory extends DefaultShareConsumerFactory<String, String> {
    private static final Logger LOG = LoggerFactory.getLogger(SurvivingConsumerFactory.class);
    private static final Duration BACKOFF = Duration.ofMillis(100);

    SurvivingConsumerFactory(Map<String, Object> config) {
        super(config, StringDeserializer::new, StringDeserializer::new);
    }

    @Override
    protected ShareConsumer<String, String> createRawConsumer(String groupId, String clientId, Map<String, Object> overrides) {
        var config = new HashMap<>(getConfigurationProperties());
        config.putAll(overrides);
        if (groupId != null) config.put("group.id", groupId);
        if (clientId != null) config.put("client.id", clientId);
        return new ExtendedShareConsumer(config) {
            @Override
            public ConsumerRecords<String, String> poll(Duration timeout) {
                try {
                    return super.poll(timeout);
                } catch (KafkaException e) {
                    // The client has no class for CORRUPT_MESSAGE, and other errors may be fatal.
                    if (!String.valueOf(e.getMessage()).contains("corrupt message")) throw e;
                    LOG.error("A fetch has failed: {}", e.getMessage());
                    LockSupport.parkNanos(BACKOFF.toNanos());
                    return ConsumerRecords.empty();
                }
            }
        };
    }
}
