import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Sends each line of the input, such as "alice:tea", as a record to the topic orders. The text
 * before the first colon is the key. KAFKA_BROKERS names the brokers.
 */
public class Producer {
    private static final AtomicLong acknowledged = new AtomicLong();
    private static final AtomicLong failed = new AtomicLong();
    private static volatile boolean stopping;

    public static void main(String[] args) throws IOException {
        // The defaults are acks=all and idempotence, so a retry does not store a record twice.
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", System.getenv().getOrDefault("KAFKA_BROKERS", "127.0.0.1:9092"),
                "delivery.timeout.ms", 60_000);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());

        // The hook runs at each end of the program, also after Ctrl-C.
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            producer.close(); // waits for the buffered records
            System.out.printf("%d acknowledged, %d failed%n", acknowledged.get(), failed.get());
        }));

        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try {
            for (String line; failed.get() == 0 && (line = input.readLine()) != null; ) {
                send(producer, line);
            }
            producer.flush(); // send only buffers the record
        } catch (RuntimeException e) {
            if (!stopping) { // after Ctrl-C the closed producer refuses further records
                throw e;
            }
        }
        if (failed.get() > 0) {
            System.exit(1);
        }
    }

    private static void send(KafkaProducer<String, String> producer, String line) {
        int colon = line.indexOf(':');
        String key = colon < 0 ? null : line.substring(0, colon);
        String value = line.substring(colon + 1);
        producer.send(new ProducerRecord<>("orders", key, value), (metadata, error) -> {
            if (error == null) {
                acknowledged.incrementAndGet();
            } else {
                System.err.printf("\"%s\" was not acknowledged: %s%n", value, error);
                failed.incrementAndGet();
            }
        });
    }
}
