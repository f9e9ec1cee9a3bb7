package wiber;

import static org.assertj.core.api.Assertions.assertThat;
import static wiber.Cluster.ADMIN;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A topic of the cluster, as Kafka's clients see it. */
record Topic(String name) {
    static Topic create(String name, int partitions, Map<String, String> settings) throws Exception {
        ADMIN.createTopics(List.of(new NewTopic(name, partitions, (short) 3).configs(settings))).all().get();
        Cluster.awaitInSync(name);
        return new Topic(name);
    }

    String setting(String key) throws Exception {
        return ADMIN.describeConfigs(List.of(resource())).all().get().get(resource()).get(key).value();
    }

    /** Sends records, given as key, value, key, value and so on, and waits until they are stored. */
    void send(String... keysAndValues) throws Exception {
        try (var producer = Cluster.producer(Map.of())) {
            var sent = new ArrayList<Future<?>>();
            for (int i = 0; i < keysAndValues.length; i += 2) {
                sent.add(producer.send(new ProducerRecord<>(name, keysAndValues[i], keysAndValues[i + 1])));
            }
            for (var outcome : sent) {
                outcome.get();
            }
        }
    }

    /** Returns the sum of the partitions' first offsets. */
    long start() throws Exception {
        return sum(OffsetSpec.earliest());
    }

    /** Returns the sum of the partitions' end offsets. */
    long end() throws Exception {
        return sum(OffsetSpec.latest());
    }

    /** Reads every partition from its start to its end. */
    List<ConsumerRecord<String, String>> records() throws Exception {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        // Without a limit, closing the consumer would wait for its last fetch.
        var settings = Cluster.settings(Map.of("auto.offset.reset", "earliest", "fetch.max.wait.ms", 50));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(partitions());
            var ends = consumer.endOffsets(consumer.assignment());
            long start = System.nanoTime();
            while (ends.keySet().stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                assertThat(Duration.ofNanos(System.nanoTime() - start)).as("the time to read %s", name).isLessThan(Cluster.TIMEOUT);
                consumer.poll(Duration.ofMillis(100)).forEach(records::add);
            }
        }
        return records;
    }

    /** Waits until the latest values of the keys that are not deleted are exactly these. */
    void awaitTable(Map<String, String> expected) {
        Cluster.eventually(() -> {
            var table = new HashMap<String, String>();
            records().forEach(r -> table.compute(r.key(), (key, old) -> r.value()));
            assertThat(table).as(name).isEqualTo(expected);
        });
    }

    /** Makes a pass due, which by default takes an hour or 8 MiB, and waits until it has removed records. */
    void compact() throws Exception {
        var soon = new AlterConfigOp(new ConfigEntry("max.compaction.lag.ms", "1000"), AlterConfigOp.OpType.SET);
        ADMIN.incrementalAlterConfigs(Map.of(resource(), List.of(soon))).all().get();
        long offsets = end() - start();
        Cluster.eventually(() -> assertThat((long) records().size()).as("records in %s", name).isLessThan(offsets));
    }

    private long sum(OffsetSpec which) throws Exception {
        var request = new HashMap<TopicPartition, OffsetSpec>();
        partitions().forEach(p -> request.put(p, which));
        return ADMIN.listOffsets(request).all().get().values().stream().mapToLong(found -> found.offset()).sum();
    }

    private List<TopicPartition> partitions() throws Exception {
        return Cluster.describe(name).partitions().stream().map(p -> new TopicPartition(name, p.partition())).toList();
    }

    private ConfigResource resource() {
        return new ConfigResource(ConfigResource.Type.TOPIC, name);
    }
}
