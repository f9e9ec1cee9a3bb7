package wiber;

import static org.assertj.core.api.Assertions.assertThat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.awaitility.Awaitility;
import org.awaitility.core.ThrowingRunnable;

/** The three nodes that TestJava has started. Tests share them, so each uses its own topics and groups. */
final class Cluster {
    static final String BROKERS = env("WIBER_TEST_BROKERS");
    static final Admin ADMIN = Admin.create(settings(Map.of()));
    static final Duration TIMEOUT = Duration.ofMinutes(3);

    private Cluster() {}

    static String env(String name) {
        String value = System.getenv(name);
        if (value == null) {
            throw new IllegalStateException(name + " is not set; run the tests with \"make test-java\"");
        }
        return value;
    }

    /** Returns the given client settings with the bootstrap servers. */
    static Map<String, Object> settings(Map<String, ?> given) {
        var all = new HashMap<String, Object>(given);
        all.put("bootstrap.servers", BROKERS);
        return all;
    }

    static KafkaProducer<String, String> producer(Map<String, ?> given) {
        return new KafkaProducer<>(settings(given), new StringSerializer(), new StringSerializer());
    }

    /** Returns a member of the group that starts at the topic's beginning if nothing is committed. */
    static KafkaConsumer<String, String> consumer(String group, String topic, Map<String, ?> given) {
        var all = settings(given);
        all.put("group.id", group);
        all.put("auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    /** Polls until at least count records have arrived. */
    static List<ConsumerRecord<String, String>> poll(KafkaConsumer<String, String> consumer, int count) {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        long start = System.nanoTime();
        while (records.size() < count && System.nanoTime() - start < TIMEOUT.toNanos()) {
            consumer.poll(Duration.ofMillis(100)).forEach(records::add);
        }
        assertThat(records.size()).as("records received").isGreaterThanOrEqualTo(count);
        return records;
    }

    static void createTopic(String name, int partitions) throws Exception {
        ADMIN.createTopics(List.of(new NewTopic(name, partitions, (short) 3))).all().get();
        awaitInSync(name);
    }

    static void awaitInSync(String topic) {
        eventually(() -> assertThat(describe(topic).partitions()).allMatch(p -> p.leader() != null && p.isr().size() == 3));
    }

    static TopicDescription describe(String topic) throws Exception {
        return ADMIN.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
    }

    /** Returns the process of the node that leads the topic's first partition. */
    static ProcessHandle leader(String topic) throws Exception {
        awaitInSync(topic);
        String node = "n" + describe(topic).partitions().get(0).leader().id();
        var get = new ProcessBuilder(env("WIBER_TEST_WIBERCTL"), "get", "node", node, "-o", "jsonpath={.status.pid}").start();
        String pid = new String(get.getInputStream().readAllBytes()).strip();
        assertThat(get.waitFor()).as(new String(get.getErrorStream().readAllBytes())).isZero();
        return ProcessHandle.of(Long.parseLong(pid)).orElseThrow();
    }

    /** Retries the assertions. As in Kafka, a broker may answer before it has learned of a change. */
    static void eventually(ThrowingRunnable assertions) {
        Awaitility.await().pollInSameThread().pollDelay(Duration.ZERO).atMost(TIMEOUT).ignoreExceptions().untilAsserted(assertions);
    }
}
