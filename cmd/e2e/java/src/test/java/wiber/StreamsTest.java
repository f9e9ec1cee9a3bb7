package wiber;

import static org.assertj.core.api.Assertions.assertThat;
import static wiber.Cluster.eventually;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Kafka Streams applications restore their state from changelogs that compaction has removed records from. */
class StreamsTest {
    @TempDir
    Path folder;

    @Test
    void wordCount() throws Exception {
        var lines = Topic.create("lines", 3, Map.of());
        var counts = Topic.create("counts", 3, Map.of("cleanup.policy", "compact"));
        var changelog = new Topic("wordcount-words-changelog");
        var repartition = new Topic("wordcount-words-repartition");
        var builder = new StreamsBuilder();
        builder.<String, String>stream(lines.name())
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word)
                .count(Materialized.as("words"))
                .toStream()
                .mapValues(count -> count.toString())
                .to(counts.name());

        try (var app = new App("wordcount", builder)) {
            lines.send(null, "espresso");
            for (int round = 1; round <= 5; round++) {
                lines.send(null, "tea milk", null, "tea sugar");
                counts.awaitTable(Map.of("espresso", "1", "tea", "" + 2 * round, "milk", "" + round, "sugar", "" + round));
            }
            eventually(() -> assertThat(repartition.start()).as("purged records").isEqualTo(21));
        }
        assertThat(changelog.setting("cleanup.policy")).isEqualTo("compact");
        changelog.compact();

        // The changelog is read from another node than the one that compacted it.
        assertThat(Cluster.leader(changelog.name()).destroyForcibly()).isTrue();
        try (var app = new App("wordcount", builder)) {
            lines.send(null, "espresso tea");
            counts.awaitTable(Map.of("espresso", "2", "tea", "11", "milk", "5", "sugar", "5"));
            assertThat(app.restored.get()).isBetween(4L, app.offsets.get() - 1);

            var leader = Cluster.leader(changelog.name());
            lines.send(null, "milk ".repeat(1000));
            assertThat(leader.destroyForcibly()).isTrue();
            lines.send(null, "milk sugar");
            counts.awaitTable(Map.of("espresso", "2", "tea", "11", "milk", "1006", "sugar", "6"));
        }
        Cluster.awaitInSync(changelog.name()); // the other tests need three nodes
    }

    @Test
    void windowedCount() throws Exception {
        var clicks = Topic.create("clicks", 1, Map.of());
        var rates = Topic.create("rates", 1, Map.of());
        var changelog = new Topic("windows-minutes-changelog");
        long first = System.currentTimeMillis() / 60_000 - 2;
        var builder = new StreamsBuilder();
        builder.<String, String>stream(clicks.name())
                .groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(1), Duration.ofHours(1)))
                .count(Materialized.as("minutes"))
                .toStream()
                .map((key, count) -> KeyValue.pair(key.key() + "@" + (key.window().start() / 60_000 - first), count.toString()))
                .to(rates.name());

        for (int round = 1; round <= 2; round++) {
            try (var app = new App("windows", builder); var producer = Cluster.producer(Map.of())) {
                for (int count = 3 * round - 2; count <= 3 * round; count++) {
                    for (long minute : List.of(first, first + 1, first + 1)) {
                        producer.send(new ProducerRecord<>(clicks.name(), null, minute * 60_000, "home", "click")).get();
                    }
                    rates.awaitTable(Map.of("home@0", "" + count, "home@1", "" + 2 * count));
                }
            }
            changelog.compact();
        }
        assertThat(changelog.setting("cleanup.policy")).isEqualTo("compact,delete");
    }

    @Test
    void tableJoin() throws Exception {
        var guests = Topic.create("guests", 2, Map.of("cleanup.policy", "compact"));
        var drinks = Topic.create("drinks", 2, Map.of("cleanup.policy", "compact"));
        var served = Topic.create("served", 2, Map.of("cleanup.policy", "compact"));
        var builder = new StreamsBuilder();
        builder.<String, String>table(guests.name(), Materialized.as("guests"))
                .join(builder.<String, String>table(drinks.name()), (guest, drink) -> drink + " for " + guest)
                .toStream()
                .to(served.name());

        try (var app = new App("join", builder)) {
            guests.send("1", "Ann", "2", "Bob", "3", "Cem");
            drinks.send("1", "tea", "2", "milk", "3", "water");
            served.awaitTable(Map.of("1", "tea for Ann", "2", "milk for Bob", "3", "water for Cem"));
            guests.send("1", "Ada", "2", null);
            served.awaitTable(Map.of("1", "tea for Ada", "3", "water for Cem"));
        }
        new Topic("join-guests-changelog").compact();
        try (var app = new App("join", builder)) {
            drinks.send("2", "juice", "1", "coffee", "3", "cocoa");
            served.awaitTable(Map.of("1", "coffee for Ada", "3", "cocoa for Cem"));
        }
        served.awaitTable(Map.of("1", "coffee for Ada", "3", "cocoa for Cem"));
    }

    /** A running application that has started without local state. */
    private final class App implements AutoCloseable, StateRestoreListener {
        final AtomicLong offsets = new AtomicLong(); // the length of the changelogs at the start
        final AtomicLong restored = new AtomicLong(); // the records that were read from them
        private final KafkaStreams streams;

        App(String id, StreamsBuilder builder) throws Exception {
            streams = new KafkaStreams(builder.build(), new StreamsConfig(Cluster.settings(Map.of(
                    "application.id", id,
                    "state.dir", Files.createTempDirectory(folder, id).toString(),
                    "default.key.serde", Serdes.StringSerde.class,
                    "default.value.serde", Serdes.StringSerde.class,
                    // Both are 30 s by default.
                    "commit.interval.ms", 100,
                    "repartition.purge.interval.ms", 100))));
            streams.setGlobalStateRestoreListener(this);
            streams.start();
        }

        @Override
        public void onRestoreStart(TopicPartition partition, String store, long start, long end) {
            offsets.addAndGet(end - start);
        }

        @Override
        public void onBatchRestored(TopicPartition partition, String store, long end, long count) {}

        @Override
        public void onRestoreEnd(TopicPartition partition, String store, long count) {
            restored.addAndGet(count);
        }

        /** Leaves the group, so that the next instance does not wait for the session to time out. */
        @Override
        public void close() {
            var state = streams.state();
            streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
            assertThat(state.isRunningOrRebalancing()).as("the application was %s", state).isTrue();
        }
    }
}
