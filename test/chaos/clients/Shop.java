import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/**
 * The Java client of the order system: a producer and members of groups. See ../programs.go for its output.
 *
 * <p>Shop BOOTSTRAP TOPIC PERIOD_MS GROUP...
 *
 * <p>Without a group, the producer has the default settings.
 */
final class Shop {
    private static final String NAME = "java";
    private static final int CUSTOMERS = 40;
    private static final String STRINGS = "org.apache.kafka.common.serialization.String";
    private static volatile boolean closing, ending;
    private static String bootstrap, topic;

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        topic = args[1];
        long period = Long.parseLong(args[2]);
        List<Thread> threads = new ArrayList<>();
        threads.add(new Thread(() -> produce(period, args.length > 3)));
        for (String group : Arrays.copyOfRange(args, 3, args.length)) {
            threads.add(new Thread(() -> consume(group)));
        }
        for (Thread t : threads) {
            t.setUncaughtExceptionHandler((which, e) -> { e.printStackTrace(); System.exit(1); });
            t.start();
        }
        for (int b; (b = System.in.read()) >= 0 && b != '\n';) {}
        closing = true;
        while (System.in.read() >= 0) {}
        ending = true;
        for (Thread t : threads) {
            t.join();
        }
    }

    private static synchronized void say(String who, Object... fields) {
        Instant now = Instant.now();
        StringBuilder line = new StringBuilder().append(now.getEpochSecond() * 1_000_000_000L + now.getNano()).append('\t').append(who);
        for (Object f : fields) {
            line.append('\t').append(f);
        }
        System.out.println(line);
    }

    private static String plain(Throwable e) {
        return e.toString().replace('\t', ' ').replace('\n', ' ');
    }

    private static Properties properties(String... config) {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        p.put("retry.backoff.ms", "20");
        p.put("retry.backoff.max.ms", "200");
        p.put("reconnect.backoff.ms", "20");
        p.put("reconnect.backoff.max.ms", "200");
        for (int i = 0; i < config.length; i += 2) {
            p.put(config[i], config[i + 1]);
        }
        return p;
    }

    private static void produce(long period, boolean tuned) {
        Properties config = new Properties();
        if (tuned) {
            config = properties("enable.idempotence", "true", "acks", "all", "linger.ms", "5", "delivery.timeout.ms", "600000",
                    "max.block.ms", "600000", "request.timeout.ms", "5000");
        }
        config.put("bootstrap.servers", bootstrap);
        config.put("key.serializer", STRINGS + "Serializer");
        config.put("value.serializer", STRINGS + "Serializer");
        KafkaProducer<String, String> p = new KafkaProducer<>(config);
        long seq = 0;
        for (; !closing; seq++) {
            long number = seq;
            p.send(new ProducerRecord<>(topic, "customer-" + seq * 7 % CUSTOMERS, NAME + " " + seq), (m, e) -> {
                if (e != null) {
                    say(NAME, "failed", number, plain(e));
                } else {
                    say(NAME, "acked", m.partition(), m.offset(), number);
                }
            });
            try {
                Thread.sleep(period);
            } catch (InterruptedException e) {
                throw new IllegalStateException(e);
            }
        }
        p.flush();
        say(NAME, "sent", seq);
        p.close();
    }

    private static void consume(String group) {
        String who = group + "/" + NAME;
        KafkaConsumer<String, String> c = new KafkaConsumer<>(properties("group.id", group, "enable.auto.commit", "false", "auto.offset.reset", "earliest",
                "partition.assignment.strategy", "org.apache.kafka.clients.consumer.RangeAssignor", "session.timeout.ms", "6000", "heartbeat.interval.ms", "500",
                "key.deserializer", STRINGS + "Deserializer", "value.deserializer", STRINGS + "Deserializer"));
        c.subscribe(List.of(topic), new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                partitions.forEach(p -> say(who, "assigned", p.partition()));
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                partitions.forEach(p -> say(who, "revoked", p.partition()));
            }
        });
        while (!ending) {
            Map<TopicPartition, OffsetAndMetadata> ends = new HashMap<>();
            for (ConsumerRecord<String, String> r : c.poll(Duration.ofMillis(100))) {
                say(who, "read", r.partition(), r.offset(), r.value());
                ends.put(new TopicPartition(topic, r.partition()), new OffsetAndMetadata(r.offset() + 1));
            }
            if (ends.isEmpty()) {
                continue;
            }
            try {
                c.commitSync(ends, Duration.ofSeconds(10));
                ends.forEach((p, o) -> say(who, "committed", p.partition(), o.offset()));
            } catch (KafkaException e) { // removed from the group, or no coordinator: uncommitted orders are read again
                say(who, "trouble", plain(e));
            }
        }
        c.close();
    }
}
