package wiber;

import static org.assertj.core.api.Assertions.assertThat;
import static wiber.Cluster.eventually;

import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.tools.ClientCompatibilityTest;
import org.apache.kafka.tools.ClusterTool;
import org.apache.kafka.tools.ConfigCommand;
import org.apache.kafka.tools.GetOffsetShell;
import org.apache.kafka.tools.GroupsCommand;
import org.apache.kafka.tools.LeaderElectionCommand;
import org.apache.kafka.tools.LogDirsCommand;
import org.apache.kafka.tools.TopicCommand;
import org.apache.kafka.tools.consumer.group.ConsumerGroupCommand;
import org.junit.jupiter.api.Test;

/** Kafka's command-line tools succeed and print the right values. */
class ToolsTest {
    private static final long TIME = 1_700_000_000_000L;

    @Test
    void topics() throws Exception {
        var topics = new Tool(TopicCommand::main);
        String create = "--create --topic made --partitions 2 --replication-factor 3 --config segment.bytes=52428800";
        assertThat(topics.run(create)).isEqualTo("Created topic made.");
        assertThat(topics.run(1, create)).contains("already exists");
        topics.run(create + " --if-not-exists");
        Cluster.awaitInSync("made");
        eventually(() -> assertThat(topics.run("--list").lines()).contains("made"));
        topics.run("--alter --topic made --partitions 3");
        eventually(() -> assertThat(topics.run("--describe --topic made"))
                .containsPattern("PartitionCount: 3 ReplicationFactor: 3 Configs: .*segment.bytes=52428800")
                .containsPattern("Partition: 2 Leader: (\\d) Replicas: \\1,\\d,\\d Isr: \\d,\\d,\\d"));
        for (String problem : new String[] {"under-replicated", "unavailable", "under-min-isr"}) {
            eventually(() -> assertThat(topics.run("--describe --" + problem + "-partitions")).isEmpty());
        }
        topics.run("--delete --topic made");
        eventually(() -> assertThat(topics.run("--list").lines()).doesNotContain("made"));
        topics.run("--create --topic compacted --config cleanup.policy=compact");
        eventually(() -> assertThat(topics.run("--describe --topic compacted")).contains("cleanup.policy=compact"));
        assertThat(topics.run(1, "--create --topic tiered --config remote.storage.enable=true")).contains("remote.storage.enable");
    }

    @Test
    void configs() throws Exception {
        var configs = new Tool(ConfigCommand::main);
        Cluster.createTopic("tuned", 1);
        assertThat(configs.run("--alter --topic tuned --add-config retention.ms=3600000,flush.ms=5"))
                .isEqualTo("Completed updating config for topic tuned.");
        eventually(() -> assertThat(configs.run("--describe --topic tuned"))
                .contains("retention.ms=3600000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=3600000", "flush.ms=5 ")
                .doesNotContain("cleanup.policy"));
        configs.run("--alter --topic tuned --delete-config flush.ms");
        eventually(() -> assertThat(configs.run("--describe --topic tuned")).contains("retention.ms=3600000").doesNotContain("flush.ms"));
        assertThat(configs.run("--describe --topic tuned --all")).contains("cleanup.policy=delete", "segment.bytes=1073741824");
        assertThat(configs.run("--describe --entity-type topics")).contains("Dynamic configs for topic tuned are:");
        assertThat(configs.run("--describe --broker 2 --all")).contains("All configs for broker 2 are:", "num.partitions=1 ");
        assertThat(configs.run("--describe --entity-type brokers")).contains("Dynamic configs for broker 3 are:");
    }

    @Test
    void consumerGroups() throws Exception {
        var groups = new Tool(ConsumerGroupCommand::main);
        fill("lagging");
        try (var consumer = Cluster.consumer("readers", "lagging", Map.of("client.id", "reader", "max.poll.records", 1))) {
            Cluster.poll(consumer, 1);
            consumer.commitSync();
            assertThat(groups.run("--list").lines()).contains("readers");
            assertThat(groups.run("--list --state stable").lines()).contains("readers Stable");
            assertThat(groups.run("--describe --group readers")).containsPattern("readers lagging 0 1 3 2 \\S+ /127.0.0.1 reader");
            assertThat(groups.run("--describe --group readers --members --verbose")).containsPattern("/127.0.0.1 reader 1 .*lagging:0");
            assertThat(groups.run("--describe --group readers --state")).contains("range Stable 1");
            assertThat(groups.run("--delete --group readers")).contains("GroupNotEmptyException");
        }
        assertThat(groups.run("--reset-offsets --group readers --topic lagging --to-offset 2 --execute")).contains("readers lagging 0 2");
        assertThat(groups.run("--describe --group readers")).contains("has no active members", "readers lagging 0 2 3 1");
        assertThat(groups.run("--delete-offsets --group readers --topic lagging")).contains("lagging 0 Successful");
        assertThat(Cluster.ADMIN.listConsumerGroupOffsets("readers").partitionsToOffsetAndMetadata().get()).isEmpty();
        assertThat(groups.run("--reset-offsets --group readers --topic lagging --to-latest --execute")).contains("readers lagging 0 3");
        assertThat(groups.run("--delete --group readers")).contains("was successful");
        assertThat(groups.run("--list").lines()).doesNotContain("readers");
    }

    @Test
    void groups() throws Exception {
        var groups = new Tool(GroupsCommand::main);
        fill("listed");
        try (var consumer = Cluster.consumer("listeners", "listed", Map.of())) {
            Cluster.poll(consumer, 1);
            assertThat(groups.run("--list").lines()).contains("listeners Classic consumer");
            assertThat(groups.run("--list --consumer").lines()).contains("listeners Classic consumer");
            assertThat(groups.run("--list --share")).isEqualTo("GROUP TYPE PROTOCOL");
        }
    }

    @Test
    void getOffsets() throws Exception {
        var offsets = new Tool(GetOffsetShell::main);
        fill("timed");
        assertThat(offsets.run("--topic timed")).isEqualTo("timed:0:3");
        assertThat(offsets.run("--topic timed --time earliest")).isEqualTo("timed:0:0");
        assertThat(offsets.run("--topic timed --time max-timestamp")).isEqualTo("timed:0:1");
        assertThat(offsets.run("--topic timed --time " + (TIME + 1))).isEqualTo("timed:0:1");
        assertThat(offsets.run("--topic timed --time " + (TIME + 10))).isEmpty();
    }

    @Test
    void logDirs() throws Exception {
        fill("sized");
        eventually(() -> assertThat(new Tool(LogDirsCommand::main).run("--describe --topic-list sized"))
                .contains("\"broker\":1", "\"broker\":2", "\"broker\":3")
                .containsPattern("(.*\"partition\":\"sized-0\",\"size\":[1-9]){3}"));
    }

    @Test
    void cluster() throws Exception {
        var cluster = new Tool(ClusterTool::main);
        assertThat(cluster.run("cluster-id")).matches("Cluster ID: \\S+").endsWith(Cluster.ADMIN.describeCluster().clusterId().get());
        String[] brokers = Cluster.BROKERS.replace(':', ' ').split(",");
        for (int id = 1; id <= 3; id++) {
            String line = id + " " + brokers[id - 1] + " null unfenced broker"; // null is the rack
            eventually(() -> assertThat(cluster.run("list-endpoints --include-fenced-brokers").lines()).contains(line));
        }
    }

    @Test
    void leaderElection() throws Exception {
        var election = new Tool(LeaderElectionCommand::main);
        Cluster.createTopic("led", 1);
        for (String type : new String[] {"preferred", "unclean"}) {
            assertThat(election.run("--election-type " + type + " --topic led --partition 0"))
                    .isEqualTo("Valid replica already elected for partitions led-0");
        }
        assertThat(election.run("--election-type preferred --all-topic-partitions")).isEmpty();
        assertThat(election.run(1, "--election-type preferred --topic led --partition 1")).contains("UnknownTopicOrPartitionException");
    }

    @Test
    void clientCompatibility() throws Exception {
        Cluster.createTopic("compatible", 1);
        assertThat(new Tool(ClientCompatibilityTest::main).run("--topic compatible --num-cluster-nodes 3"
                + " --offsets-for-times-supported true --cluster-id-supported true --expect-record-too-large-exception false"
                + " --create-topics-supported true --describe-acls-supported true --describe-configs-supported true"
                + " --idempotent-producer-supported true")).endsWith("SUCCESS.");
    }

    /** Creates a topic with three records. The second has the highest timestamp. */
    private static void fill(String topic) throws Exception {
        Cluster.createTopic(topic, 1);
        try (var producer = Cluster.producer(Map.of())) {
            for (long time : new long[] {TIME, TIME + 9, TIME + 5}) {
                producer.send(new ProducerRecord<>(topic, 0, time, "key", "value")).get();
            }
        }
    }
}
