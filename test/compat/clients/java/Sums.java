package compat;

import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.KeyValueStore;

/**
 * Adds up amounts by account with Kafka Streams and exactly_once_v2, until stdin ends or the process is killed. The sums pass a repartition topic
 * and a store, so a transaction contains records of three topics and the offsets of two.
 *
 * <p>Sums sum --bootstrap HOST:PORT --topic AMOUNTS --to SUMS --state DIRECTORY --protocol classic|streams
 */
final class Sums {
    public static void main(String[] args) throws Exception {
        Map<String, String> flags = new HashMap<>();
        for (int i = 1; i < args.length; i += 2) {
            flags.put(args[i].substring(2), args[i + 1]);
        }
        StreamsBuilder b = new StreamsBuilder();
        b.stream(flags.get("topic"), Consumed.with(Serdes.String(), Serdes.Long()))
            .groupBy((account, amount) -> account, Grouped.with("by-account", Serdes.String(), Serdes.Long()))
            .reduce(Long::sum, Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("sums").withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
            .toStream()
            .peek((account, sum) -> System.out.println("summed\t" + account + "\t" + sum))
            .to(flags.get("to"), Produced.with(Serdes.String(), Serdes.Long()));
        Properties p = Producers.properties(flags.get("bootstrap"), "application.id", "sums-of-" + flags.get("topic"), "state.dir", flags.get("state"),
            "processing.guarantee", "exactly_once_v2", "commit.interval.ms", "100", "num.stream.threads", "1", "consumer.auto.offset.reset", "earliest",
            "group.protocol", flags.get("protocol"));
        if (flags.get("protocol").equals("classic")) {
            // A static member comes back after a kill without the wait for the end of its session. A streams group would refuse it until then.
            p.putAll(Map.of("consumer.group.instance.id", "sums", "consumer.session.timeout.ms", "10000", "consumer.heartbeat.interval.ms", "300"));
        }
        KafkaStreams s = new KafkaStreams(b.build(), p);
        s.setStateListener((now, before) -> System.out.println(now.toString().toLowerCase()));
        s.start();
        while (System.in.read() >= 0) { }
        s.close();
        Runtime.getRuntime().halt(0);
    }
}
