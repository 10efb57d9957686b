import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.serialization.*;

/** Makes the admin calls that tests commonly make, and prints a line for each. Arguments: brokers, and a topic with a share group of its name. */
public class AdminCalls {
    static int failures;

    /** Some results take a moment to reach all parts of a real cluster, so a wrong one is asked for again. */
    static void check(String call, Object want, Callable<Object> result) {
        Object got;
        long deadline = System.nanoTime() + Duration.ofMinutes(1).toNanos();
        try {
            do {
                got = result.call();
            } while (!String.valueOf(want).equals(String.valueOf(got)) && System.nanoTime() < deadline);
        } catch (ExecutionException e) {
            got = want instanceof Class<?> kind && kind.isInstance(e.getCause()) ? want : e.getCause() + " " + e.getCause().getCause();
        } catch (Exception e) {
            got = e;
        }
        boolean ok = String.valueOf(want).equals(String.valueOf(got));
        failures += ok ? 0 : 1;
        System.out.println(ok ? "ok " + call : "FAILED " + call + ": " + got + ", want " + want);
    }

    public static void main(String[] args) throws Exception {
        Map<String, Object> brokers = Map.of("bootstrap.servers", args[0]);
        try (Admin admin = Admin.create(brokers)) {
            cluster(admin);
            topics(admin, args[1] + "-new");
            try (var producer = new KafkaProducer<>(brokers, new StringSerializer(), new StringSerializer())) {
                for (int i = 0; i < 3; i++) producer.send(new ProducerRecord<>(args[1], "v")).get();
            }
            for (String protocol : List.of("classic", "consumer")) consumerGroup(admin, args[0], args[1], protocol);
            shareGroup(admin, args[0], args[1]);
            records(admin, new TopicPartition(args[1], 0));
        }
        System.exit(failures);
    }

    static void cluster(Admin admin) {
        check("describeCluster", 1, () -> admin.describeCluster().nodes().get().size());
        check("describeFeatures", true, () -> admin.describeFeatures().featureMetadata().get().finalizedFeatures().containsKey("share.version"));
        check("describeConfigs of a broker", false, () -> {
            var broker = new ConfigResource(ConfigResource.Type.BROKER, admin.describeCluster().controller().get().idString());
            return admin.describeConfigs(List.of(broker)).all().get().get(broker).entries().isEmpty();
        });
        check("describeLogDirs", 1, () -> admin.describeLogDirs(List.of(admin.describeCluster().controller().get().id())).allDescriptions().get().size());
        check("describeClientQuotas", "{}", () -> admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get());
        check("listTransactions", "[]", () -> admin.listTransactions().all().get());
        check("listPartitionReassignments", "{}", () -> admin.listPartitionReassignments().reassignments().get());
    }

    static void topics(Admin admin, String name) {
        var topic = List.of(new NewTopic(name, 2, (short) 1));
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, name);
        var unknown = org.apache.kafka.common.errors.UnknownTopicOrPartitionException.class;
        check("describeTopics of a missing topic", unknown, () -> admin.describeTopics(List.of(name)).allTopicNames().get());
        check("createTopics, only validated", null, () -> admin.createTopics(topic, new CreateTopicsOptions().validateOnly(true)).all().get());
        check("createTopics", 2, () -> admin.createTopics(topic).numPartitions(name).get());
        check("createTopics again", org.apache.kafka.common.errors.TopicExistsException.class, () -> admin.createTopics(topic).all().get());
        check("createTopics with settings", "compact", () -> {
            var compacted = new NewTopic(name + "-compact", Optional.empty(), Optional.empty()).configs(Map.of("cleanup.policy", "compact"));
            return admin.createTopics(List.of(compacted)).config(compacted.name()).get().get("cleanup.policy").value();
        });
        check("listTopics", true, () -> admin.listTopics().names().get().contains(name));
        check("describeTopics", "[]", () -> admin.describeTopics(List.of(name)).allTopicNames().get().get(name).partitions().get(1).elr());
        check("describeTopics by id", name, () -> {
            Uuid id = admin.listTopics().namesToListings().get().get(name).topicId();
            return admin.describeTopics(TopicCollection.ofTopicIds(List.of(id))).allTopicIds().get().get(id).name();
        });
        check("createPartitions", null, () -> admin.createPartitions(Map.of(name, NewPartitions.increaseTo(3))).all().get());
        check("describeTopics afterwards", 3, () -> admin.describeTopics(List.of(name)).allTopicNames().get().get(name).partitions().size());
        check("incrementalAlterConfigs", null, () -> set(admin, resource, "retention.ms", "60000"));
        check("describeConfigs", 60000, () -> admin.describeConfigs(List.of(resource)).all().get().get(resource).get("retention.ms").value());
        check("deleteTopics", null, () -> admin.deleteTopics(List.of(name)).all().get());
        check("deleteTopics again", unknown, () -> admin.deleteTopics(List.of(name)).all().get());
    }

    static Object set(Admin admin, ConfigResource resource, String key, String value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        return admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
    }

    static void consumerGroup(Admin admin, String brokers, String topic, String protocol) {
        String group = topic + "-" + protocol;
        var partition = new TopicPartition(topic, 0);
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "group.id", group, "group.protocol", protocol, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            check("poll " + protocol, 3, () -> consumer.poll(Duration.ofSeconds(1)).count());
            consumer.commitSync();
            check("listGroups", true, () -> admin.listGroups().all().get().stream().anyMatch(g -> g.groupId().equals(group)));
            check("describeConsumerGroups", Set.of(partition),
                    () -> admin.describeConsumerGroups(List.of(group)).all().get().get(group).members().iterator().next().assignment().topicPartitions());
        }
        check("listConsumerGroupOffsets", 3, () -> admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().get(partition).offset());
        check("alterConsumerGroupOffsets", null, () -> admin.alterConsumerGroupOffsets(group, Map.of(partition, new OffsetAndMetadata(1))).all().get());
        check("deleteConsumerGroupOffsets", null, () -> admin.deleteConsumerGroupOffsets(group, Set.of(partition)).all().get());
        check("deleteConsumerGroups", null, () -> admin.deleteConsumerGroups(List.of(group)).all().get());
    }

    static void shareGroup(Admin admin, String brokers, String name) {
        var partition = new TopicPartition(name, 0);
        var resource = new ConfigResource(ConfigResource.Type.GROUP, name);
        String reset = "share.auto.offset.reset";
        Callable<Object> start = () -> {
            var offset = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(name).get().get(partition);
            return offset == null ? null : offset.startOffset();
        };
        check("incrementalAlterConfigs of a group", null, () -> set(admin, resource, reset, "earliest"));
        check("describeConfigs of a group", "earliest", () -> admin.describeConfigs(List.of(resource)).all().get().get(resource).get(reset).value());
        try (var consumer = new KafkaShareConsumer<>(Map.of("bootstrap.servers", brokers, "group.id", name), new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(name));
            check("poll share", false, () -> consumer.poll(Duration.ofSeconds(1)).isEmpty());
            check("listGroups for share groups", true,
                    () -> admin.listGroups(ListGroupsOptions.forShareGroups()).all().get().stream().anyMatch(g -> g.groupId().equals(name)));
            check("describeShareGroups", Set.of(partition),
                    () -> admin.describeShareGroups(List.of(name)).all().get().get(name).members().iterator().next().assignment().topicPartitions());
            check("listShareGroupOffsets", true, () -> start.call() != null); // the offset that Kafka reports can stay behind
        }
        check("describeShareGroups after the member has left", "[]", () -> admin.describeShareGroups(List.of(name)).all().get().get(name).members());
        check("alterShareGroupOffsets", null, () -> admin.alterShareGroupOffsets(name, Map.of(partition, 1L)).all().get());
        check("listShareGroupOffsets afterwards", 1, start);
        check("deleteShareGroupOffsets", null, () -> admin.deleteShareGroupOffsets(name, Set.of(name)).all().get());
        check("alterShareGroupOffsets without offsets", null, () -> admin.alterShareGroupOffsets(name, Map.of(partition, 2L)).all().get());
        check("deleteShareGroups", null, () -> admin.deleteShareGroups(List.of(name)).all().get());
    }

    static void records(Admin admin, TopicPartition partition) {
        check("listOffsets", 3, () -> admin.listOffsets(Map.of(partition, OffsetSpec.latest())).partitionResult(partition).get().offset());
        check("describeProducers", 1, () -> admin.describeProducers(List.of(partition)).all().get().size());
        check("deleteRecords", 2, () -> admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(2))).lowWatermarks().get(partition).get().lowWatermark());
    }
}
