package wiber;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.utils.internals.Exit;

/** One of Kafka's command-line tools. It runs in the JVM of the tests, which saves seconds for each command. */
record Tool(Main main) {
    interface Main {
        void run(String[] arguments) throws Exception;
    }

    /** Unwinds a tool that calls exit. */
    private static final class Exited extends Error {}

    /** Runs the tool, which must succeed, and returns what it printed. */
    String run(String arguments) throws Exception {
        return run(0, arguments);
    }

    /** Runs the tool, which must exit with the status. Each run of spaces and tabs in the result is one space. */
    String run(int expectedStatus, String arguments) throws Exception {
        var all = new ArrayList<>(List.of(arguments.split(" ")));
        all.addAll(List.of("--bootstrap-server", Cluster.BROKERS));

        var printed = new ByteArrayOutputStream();
        var capture = new PrintStream(printed, true, UTF_8);
        var status = new CompletableFuture<Integer>();
        // Some tools catch Exited, print it and exit again. Nothing after the first exit counts.
        Exit.setExitProcedure((code, message) -> {
            status.complete(code);
            capture.close();
            throw new Exited();
        });
        PrintStream out = System.out, err = System.err;
        System.setOut(capture);
        System.setErr(capture);
        try {
            main.run(all.toArray(String[]::new));
        } catch (Exited e) {
            // The status is checked below.
        } finally {
            System.setOut(out);
            System.setErr(err);
            Exit.resetExitProcedure();
        }
        String text = printed.toString(UTF_8).replaceAll("[ \t]+", " ").replaceAll("(?m)^ | $", "").strip();
        assertThat(status.getNow(0)).as("the exit status of %s, which printed:%n%s%n", arguments, text).isEqualTo(expectedStatus);
        return text;
    }
}
