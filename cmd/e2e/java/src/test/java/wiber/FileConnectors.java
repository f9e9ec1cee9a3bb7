package wiber;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** The connectors of ConnectTest. Kafka's own file connectors are not published for the tested version. */
public final class FileConnectors {
    private FileConnectors() {}

    /** Sends the lines of "file" to "topic". Its offset is the number of lines sent. */
    public static class Source extends SourceConnector {
        private Map<String, String> settings;

        @Override public String version() { return "1"; }
        @Override public ConfigDef config() { return new ConfigDef(); }
        @Override public Class<? extends Task> taskClass() { return Reader.class; }
        @Override public List<Map<String, String>> taskConfigs(int most) { return List.of(settings); }
        @Override public void start(Map<String, String> given) { settings = given; }
        @Override public void stop() {}
    }

    /** Appends the values of "topics" to "file". */
    public static class Sink extends SinkConnector {
        private Map<String, String> settings;

        @Override public String version() { return "1"; }
        @Override public ConfigDef config() { return new ConfigDef(); }
        @Override public Class<? extends Task> taskClass() { return Writer.class; }
        @Override public List<Map<String, String>> taskConfigs(int most) { return List.of(settings); }
        @Override public void start(Map<String, String> given) { settings = given; }
        @Override public void stop() {}
    }

    public static class Reader extends SourceTask {
        private String file, topic;
        private int sent;

        @Override public String version() { return "1"; }
        @Override public void stop() {}

        @Override
        public void start(Map<String, String> settings) {
            file = settings.get("file");
            topic = settings.get("topic");
            var offset = context.offsetStorageReader().offset(Map.of("file", file));
            sent = offset == null ? 0 : ((Number) offset.get("lines")).intValue();
        }

        @Override
        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(100); // the worker calls poll in a loop
            var records = new ArrayList<SourceRecord>();
            try {
                var lines = Files.readAllLines(Path.of(file));
                for (String line : lines.subList(sent, lines.size())) {
                    records.add(new SourceRecord(Map.of("file", file), Map.of("lines", ++sent), topic, Schema.STRING_SCHEMA, line));
                }
            } catch (IOException e) {
                throw new ConnectException(e);
            }
            return records;
        }
    }

    public static class Writer extends SinkTask {
        private Path file;

        @Override public String version() { return "1"; }
        @Override public void start(Map<String, String> settings) { file = Path.of(settings.get("file")); }
        @Override public void stop() {}

        @Override
        public void put(Collection<SinkRecord> records) {
            try {
                var lines = records.stream().map(record -> (String) record.value()).toList();
                Files.write(file, lines, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
            } catch (IOException e) {
                throw new ConnectException(e);
            }
        }
    }
}
