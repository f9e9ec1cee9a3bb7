package wiber;

import static org.assertj.core.api.Assertions.assertThat;
import static wiber.Cluster.eventually;

import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;

/** A Spring application gets the topic that it declares, and its listeners get the records. */
class SpringTest {
    private static final Map<String, String> SETTINGS = Map.of(
            "retention.ms", "86400000", "segment.bytes", "52428800", "min.insync.replicas", "1", "compression.type", "zstd");

    @Configuration(proxyBeanMethods = false)
    @EnableKafka
    static class Application {
        final Queue<String> received = new ConcurrentLinkedQueue<>();

        @Bean
        KafkaAdmin admin() {
            return new KafkaAdmin(Cluster.settings(Map.of()));
        }

        @Bean
        NewTopic topic() {
            return TopicBuilder.name("spring").partitions(3).replicas(3).configs(SETTINGS).build();
        }

        @Bean
        ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
            var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
            factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(
                    Cluster.settings(Map.of("auto.offset.reset", "earliest")), StringDeserializer::new, StringDeserializer::new));
            return factory;
        }

        @KafkaListener(topics = "spring", groupId = "spring", concurrency = "3")
        void listen(String value) {
            received.add(value);
        }
    }

    @Test
    void declaresItsTopicAndListens() throws Exception {
        var producers = new DefaultKafkaProducerFactory<>(Cluster.settings(Map.of()), new StringSerializer(), new StringSerializer());
        try (var context = new AnnotationConfigApplicationContext(Application.class)) {
            Cluster.awaitInSync("spring");
            assertThat(Cluster.describe("spring").partitions()).hasSize(3);
            var topic = new ConfigResource(ConfigResource.Type.TOPIC, "spring");
            eventually(() -> {
                var config = Cluster.ADMIN.describeConfigs(List.of(topic)).all().get().get(topic);
                SETTINGS.forEach((name, value) -> assertThat(config.get(name).value()).as(name).isEqualTo(value));
            });
            eventually(() -> assertThat(Cluster.ADMIN.describeConsumerGroups(List.of("spring")).all().get().get("spring").members())
                    .hasSize(3).allMatch(member -> member.assignment().topicPartitions().size() == 1));

            var template = new KafkaTemplate<>(producers);
            for (int partition = 0; partition < 3; partition++) {
                template.send("spring", partition, "key", "to " + partition).get();
            }
            eventually(() -> assertThat(context.getBean(Application.class).received).containsExactlyInAnyOrder("to 0", "to 1", "to 2"));
            eventually(() -> assertThat(Cluster.ADMIN.listConsumerGroupOffsets("spring").partitionsToOffsetAndMetadata().get().values())
                    .hasSize(3).allMatch(committed -> committed.offset() == 1));
        } finally {
            producers.destroy();
        }
    }
}
