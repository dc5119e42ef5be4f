import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Prints the records of the topic orders as a member of the consumer group kitchen, until Ctrl-C.
 * It commits after the work, so each record is handled at least once. KAFKA_BROKERS names the
 * brokers.
 */
public class Group {
    private static volatile boolean stopping;

    public static void main(String[] args) throws IOException {
        // The JVM ends when its hooks return, so the hook waits for the last commit and for close.
        var closed = new CompletableFuture<Void>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            closed.join();
        }));
        try {
            consume();
        } finally {
            closed.complete(null);
        }
    }

    private static void consume() throws IOException {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", System.getenv().getOrDefault("KAFKA_BROKERS", "127.0.0.1:9092"),
                "group.id", "kitchen",
                "auto.offset.reset", "earliest", // a new group begins at the first record
                "enable.auto.commit", false);
        // close leaves the group, so other members take over at once.
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (!stopping) {
                var records = consumer.poll(Duration.ofMillis(200));
                if (records.isEmpty()) {
                    continue;
                }
                for (var record : records) {
                    handle(record); // after an exception the group gets these records again
                }
                try {
                    consumer.commitSync();
                } catch (CommitFailedException | RebalanceInProgressException | TimeoutException e) {
                    System.err.println("the commit failed, so records may be handled again: " + e);
                }
            }
        }
    }

    /** Does the work for one record. */
    private static void handle(ConsumerRecord<String, String> record) throws IOException {
        System.out.printf("partition %d, offset %d: %s ordered %s%n", record.partition(), record.offset(),
                Objects.toString(record.key(), ""), Objects.toString(record.value(), ""));
        if (System.out.checkError()) {
            throw new IOException("the standard output cannot be written");
        }
    }
}
