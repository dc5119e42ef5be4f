package compat;

import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Passes records from each topic to the next one with Kafka Streams and exactly_once_v2, until the process is killed. Each step is an application
 * of its own with two threads, so the transactions have several coordinators.
 *
 * <p>Relay relay --bootstrap HOST:PORT --topics IN,MID,OUT --state DIRECTORY
 */
final class Relay {
    public static void main(String[] args) throws Exception {
        Map<String, String> flags = new HashMap<>();
        for (int i = 1; i < args.length; i += 2) {
            flags.put(args[i].substring(2), args[i + 1]);
        }
        String[] topics = flags.get("topics").split(",");
        for (int i = 1; i < topics.length; i++) {
            StreamsBuilder b = new StreamsBuilder();
            String to = topics[i];
            b.stream(topics[i - 1], Consumed.with(Serdes.String(), Serdes.ByteArray()))
                .peek((key, value) -> System.out.println(to + "\t" + key))
                .to(to, Produced.with(Serdes.String(), Serdes.ByteArray()));
            // Static members take their partitions back without the wait for the end of a session.
            new KafkaStreams(b.build(), Producers.properties(flags.get("bootstrap"), "application.id", "to-" + topics[i], "state.dir", flags.get("state"),
                "processing.guarantee", "exactly_once_v2", "commit.interval.ms", "50", "poll.ms", "10", "num.stream.threads", "2",
                "consumer.auto.offset.reset", "earliest", "consumer.group.instance.id", "relay", "consumer.session.timeout.ms", "10000",
                "consumer.heartbeat.interval.ms", "300")).start();
        }
        while (System.in.read() >= 0) { }
        Runtime.getRuntime().halt(0);
    }
}
