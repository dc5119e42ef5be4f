package compat;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Clients that run until the process is killed, for the tests of client telemetry: BOOTSTRAP TOPIC CLIENT...
 * A client is producer:LINGER_MS:ID, or consumer:WORK_MS:ID for one that works so long after each poll.
 */
public final class Pushing {
    public static void main(String[] args) {
        for (String client : List.of(args).subList(2, args.length)) {
            String[] parts = client.split(":", 3);
            new Thread(() -> {
                try {
                    if (parts[0].equals("producer")) {
                        produce(args[0], args[1], parts[1], parts[2]);
                    } else {
                        consume(args[0], args[1], Long.parseLong(parts[1]), parts[2]);
                    }
                } catch (InterruptedException | RuntimeException e) {
                    e.printStackTrace();
                    System.exit(1);
                }
            }).start();
        }
    }

    private static void produce(String bootstrap, String topic, String linger, String id) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "client.id", id, "linger.ms", linger);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            while (true) {
                producer.send(new ProducerRecord<>(topic, new byte[100]));
                Thread.sleep(50);
            }
        }
    }

    private static void consume(String bootstrap, String topic, long work, String id) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "client.id", id);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            while (true) {
                consumer.poll(Duration.ofSeconds(1));
                Thread.sleep(work);
            }
        }
    }
}
