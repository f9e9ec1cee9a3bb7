package wiber;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.regex.Pattern;
import org.apache.kafka.tools.LogCompactionTester;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Kafka's own test of compaction finds the latest value of each key, in a topic with the default settings. */
class CompactionTest {
    // The messages of each run take more than 8 MiB, which makes a pass due.
    @ParameterizedTest
    @CsvSource({"none,600000", "lz4,1000000"})
    void logCompactionTester(String codec, int messages) throws Exception {
        String printed = new Tool(LogCompactionTester::main)
                .run("--messages %d --duplicates 10 --percent-deletes 10 --compression-type %s --sleep 15".formatted(messages, codec));
        assertThat(printed).contains(" 0 mismatches", "Data verification is completed");

        // The tool also succeeds if nothing was removed.
        var consumed = Pattern.compile(".* (\\d+) rows of data consumed.*").matcher(printed);
        assertThat(consumed.find()).as(printed).isTrue();
        System.out.println(codec + ": " + consumed.group());
        assertThat(Integer.parseInt(consumed.group(1))).as(printed).isLessThan(messages);
    }
}
