package wiber;

import static java.nio.file.StandardOpenOption.APPEND;
import static org.assertj.core.api.Assertions.assertThat;
import static wiber.Cluster.eventually;

import java.io.File;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** A distributed Connect worker, in a process of its own, copies a file to another through a topic. */
class ConnectTest {
    @TempDir
    Path folder;

    @Test
    void resumesAfterARestart() throws Exception {
        Path in = Files.createFile(folder.resolve("in.txt")), out = folder.resolve("out.txt");
        var copied = Topic.create("copied", 1, Map.of("retention.ms", "-1"));
        var offsets = new Topic("connect-offsets");
        String source = """
                {"connector.class": "wiber.FileConnectors$Source", "file": "%s", "topic": "copied", "revision": "%d"}""";
        String sink = """
                {"connector.class": "wiber.FileConnectors$Sink", "file": "%s", "topics": "copied"}""";

        try (var worker = new Worker()) {
            worker.call("PUT", "/connectors/source/config", source.formatted(in, 1));
            worker.call("PUT", "/connectors/sink/config", sink.formatted(out));
            worker.call("PUT", "/connectors/deleted/config", sink.formatted(folder.resolve("deleted.txt")));
            worker.call("DELETE", "/connectors/deleted", "");
            worker.call("PUT", "/connectors/source/config", source.formatted(in, 2));
            for (String line : List.of("one", "two", "three")) {
                long before = offsets.end();
                Files.write(in, List.of(line), APPEND);
                eventually(() -> assertThat(offsets.end()).as("the source's commits").isGreaterThan(before));
            }
            eventually(() -> assertThat(Files.readAllLines(out)).containsExactly("one", "two", "three"));
        }
        awaitDefaultRetention();
        for (var topic : List.of(offsets, new Topic("connect-configs"), new Topic("connect-status"))) {
            topic.compact();
            assertThat(topic.start()).as("expired records in %s", topic.name()).isZero();
        }

        Files.write(in, List.of("four"), APPEND);
        try (var worker = new Worker()) {
            eventually(() -> assertThat(Files.readAllLines(out)).containsExactly("one", "two", "three", "four"));
            assertThat(copied.end()).isEqualTo(4);
            assertThat(worker.call("GET", "/connectors", "")).contains("source", "sink").doesNotContain("deleted");
            assertThat(worker.call("GET", "/connectors/source/config", "")).contains("\"revision\":\"2\"");

            // Without its offsets, the sink starts at the beginning.
            worker.call("PUT", "/connectors/sink/stop", "");
            worker.call("DELETE", "/connectors/sink/offsets", "");
            worker.call("PUT", "/connectors/sink/resume", "");
            eventually(() -> assertThat(Files.readAllLines(out)).hasSize(8).endsWith("one", "two", "three", "four"));
        }
    }

    /** If the cluster has a default retention, waits until it has removed a record that is newer than all of Connect's. */
    private static void awaitDefaultRetention() throws Exception {
        var plain = Topic.create("plain", 1, Map.of());
        if (!plain.setting("retention.ms").equals("-1")) {
            plain.send("key", "value");
            eventually(() -> assertThat(plain.start()).as("expired records").isOne());
        }
    }

    private final class Worker implements AutoCloseable {
        private final HttpClient http = HttpClient.newHttpClient();
        private final String url;
        private final Process process;

        Worker() throws Exception {
            try (var free = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
                url = "http://127.0.0.1:" + free.getLocalPort();
            }
            // The last two settings only save time.
            var settings = Files.writeString(folder.resolve("worker.properties"), """
                    bootstrap.servers=%s
                    listeners=%s
                    group.id=connect
                    config.storage.topic=connect-configs
                    offset.storage.topic=connect-offsets
                    status.storage.topic=connect-status
                    key.converter=org.apache.kafka.connect.json.JsonConverter
                    value.converter=org.apache.kafka.connect.json.JsonConverter
                    offset.flush.interval.ms=200
                    plugin.discovery=service_load
                    """.formatted(Cluster.BROKERS, url));
            process = new ProcessBuilder(
                            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                            "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", System.getProperty("java.class.path"),
                            "org.apache.kafka.connect.cli.ConnectDistributed", settings.toString())
                    .redirectErrorStream(true)
                    .redirectOutput(ProcessBuilder.Redirect.appendTo(new File("target/connect.log")))
                    .start();
        }

        /** Calls the REST API and returns the response. It retries, because a worker that starts or rebalances refuses requests. */
        String call(String method, String path, String body) {
            var request = HttpRequest.newBuilder(URI.create(url + path))
                    .header("Content-Type", "application/json")
                    .method(method, HttpRequest.BodyPublishers.ofString(body))
                    .build();
            var result = new StringBuilder();
            eventually(() -> {
                var response = http.send(request, HttpResponse.BodyHandlers.ofString());
                assertThat(response.statusCode()).as("%s %s: %s (see target/connect.log)", method, path, response.body()).isBetween(200, 299);
                result.append(response.body());
            });
            return result.toString();
        }

        /** Stops the worker with SIGTERM, so that it commits its offsets. */
        @Override
        public void close() {
            process.destroy();
            try {
                eventually(() -> assertThat(process.isAlive()).as("the worker is running").isFalse());
            } finally {
                process.destroyForcibly();
            }
        }
    }
}
