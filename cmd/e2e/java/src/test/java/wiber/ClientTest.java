package wiber;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** The Java producer and consumer work with their default settings. */
class ClientTest {
    @ParameterizedTest
    @ValueSource(strings = {"none", "gzip", "snappy", "lz4", "zstd"})
    void readsWhatItWrote(String codec) throws Exception {
        String topic = "codec-" + codec; // created by its first use
        try (var producer = Cluster.producer(Map.of("compression.type", codec));
                var consumer = Cluster.consumer(topic, topic, Map.of())) {
            acknowledged(send(producer, topic, 0, 5000));
            assertThat(values(Cluster.poll(consumer, 5000))).isEqualTo(numbers(0, 5000));
        }
    }

    @ParameterizedTest
    @CsvSource({"PLAIN,plain.Plain", "SCRAM-SHA-256,scram.Scram", "SCRAM-SHA-512,scram.Scram"})
    void logsInOverTls(String mechanism, String module) throws Exception {
        String topic = "billing." + mechanism;
        var login = login(mechanism, module, Cluster.env("WIBER_TEST_PASSWORD"));
        try (var producer = Cluster.producer(login); var consumer = Cluster.consumer(topic, topic, login)) {
            acknowledged(send(producer, topic, 0, 1));
            assertThat(values(Cluster.poll(consumer, 1))).containsExactly("0");
            assertThatThrownBy(() -> acknowledged(send(producer, "secret", 0, 1))).hasCauseInstanceOf(TopicAuthorizationException.class);
        }
        try (var producer = Cluster.producer(login(mechanism, module, "wrong"))) {
            assertThatThrownBy(() -> producer.partitionsFor(topic)).isInstanceOf(SaslAuthenticationException.class);
        }
    }

    @Test
    void continuesAfterTheLeaderIsKilled() throws Exception {
        Cluster.createTopic("failover", 1);
        var node = Cluster.leader("failover");
        // Small batches keep many requests in flight when the leader dies.
        try (var producer = Cluster.producer(Map.of("batch.size", 200));
                var consumer = Cluster.consumer("survivors", "failover", Map.of())) {
            acknowledged(send(producer, "failover", 0, 100));
            var records = Cluster.poll(consumer, 100);
            var sent = send(producer, "failover", 100, 3000);
            assertThat(node.destroyForcibly()).isTrue();
            sent.addAll(send(producer, "failover", 3000, 4000));
            records.addAll(Cluster.poll(consumer, 3900));
            acknowledged(sent);
            assertThat(values(records)).isEqualTo(numbers(0, 4000));
            consumer.commitSync();
        }
        assertThat(node.isAlive()).isFalse();
        var committed = Cluster.ADMIN.listConsumerGroupOffsets("survivors").partitionsToOffsetAndMetadata().get();
        assertThat(committed.get(new TopicPartition("failover", 0)).offset()).isEqualTo(4000);
        Cluster.awaitInSync("failover"); // the other tests need three nodes
    }

    /** Returns the settings that docs/kafka.md shows. */
    private static Map<String, String> login(String mechanism, String module, String password) {
        return Map.of(
                "security.protocol", "SASL_SSL",
                "ssl.truststore.type", "PEM",
                "ssl.truststore.location", Cluster.env("WIBER_TEST_CA"),
                "sasl.mechanism", mechanism,
                "sasl.jaas.config", "org.apache.kafka.common.security.%sLoginModule required username=\"billing\" password=\"%s\";"
                        .formatted(module, password));
    }

    private static List<Future<RecordMetadata>> send(KafkaProducer<String, String> producer, String topic, int from, int to) {
        var sent = new ArrayList<Future<RecordMetadata>>();
        for (String value : numbers(from, to)) {
            sent.add(producer.send(new ProducerRecord<>(topic, value)));
        }
        return sent;
    }

    private static void acknowledged(List<Future<RecordMetadata>> sent) throws Exception {
        for (var outcome : sent) {
            outcome.get();
        }
    }

    private static List<String> numbers(int from, int to) {
        return IntStream.range(from, to).mapToObj(Integer::toString).toList();
    }

    private static List<String> values(List<ConsumerRecord<String, String>> records) {
        return records.stream().map(ConsumerRecord::value).toList();
    }
}
