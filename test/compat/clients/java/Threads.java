package compat;

import static compat.Steps.equal;
import static compat.Steps.eventually;
import static compat.Steps.that;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.CloseOptions.GroupMembershipOperation;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsMetadata;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.KeyValueStore;

/**
 * Kafka Streams with group.protocol=streams and exactly_once_v2 counts words, while instances come and go. Without a cache each word gives one
 * count, so the counts of a word must rise by exactly one. Then kafka-streams-groups shows, moves and deletes the group.
 */
final class Threads {
    private static final String GROUPS = "streams.StreamsGroupCommand";
    private static final int PARTITIONS = 4;
    private static final int WORDS = 1_000; // in each step

    private final String bootstrap;
    private final Tools tools;
    private final String app = Steps.name("threads");
    private final String words = app + "-words";
    private final String counts = app + "-counts";
    private final String changelog = app + "-store-changelog";
    private final Map<String, Long> want = new HashMap<>();
    private final Map<String, Long> got = new HashMap<>();
    private final Path state = Files.createTempDirectory("threads");
    private final KafkaConsumer<String, Long> reader;
    private KafkaStreams one;
    private KafkaStreams two;

    private Threads(String bootstrap) throws Exception {
        this.bootstrap = bootstrap;
        tools = new Tools(bootstrap);
        reader = new KafkaConsumer<>(Producers.properties(bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest"),
            new StringDeserializer(), new LongDeserializer());
    }

    static void run(Steps steps, String bootstrap, String[] args) throws Exception {
        Threads t = new Threads(bootstrap);
        Producers.create(bootstrap, t.words, PARTITIONS, Map.of());
        Producers.create(bootstrap, t.counts, 1, Map.of());
        t.reader.assign(List.of(new TopicPartition(t.counts, 0)));
        steps.step("one instance counts", t::oneInstance);
        steps.step("a second instance takes half of the tasks, and standbys", t::secondInstance);
        steps.step("kafka-streams-groups list and describe", t::described);
        steps.step("the first goes, the standbys take over", t::firstGoes);
        steps.step("kafka-streams-groups reset-offsets and delete", t::deleted);
        try (Stream<Path> all = Files.walk(t.state)) {
            all.sorted(Comparator.reverseOrder()).forEach(p -> p.toFile().delete());
        }
    }

    private KafkaStreams start(String instance) {
        StreamsBuilder b = new StreamsBuilder();
        b.stream(words, Consumed.with(Serdes.ByteArray(), Serdes.String()))
            .groupBy((key, word) -> word, Grouped.with("by-word", Serdes.String(), Serdes.String()))
            .count(Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("store").withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
            .toStream()
            .to(counts, Produced.with(Serdes.String(), Serdes.Long()));
        // No test connects to application.server. The instances only tell each other its value.
        Properties p = Producers.properties(bootstrap, "application.id", app, "client.id", instance, "state.dir", state.resolve(instance).toString(),
            "group.protocol", "streams", "processing.guarantee", "exactly_once_v2", "commit.interval.ms", "100", "statestore.cache.max.bytes", "0",
            "consumer.auto.offset.reset", "earliest", "application.server", instance + ".invalid:1");
        KafkaStreams s = new KafkaStreams(b.build(), p);
        s.start();
        return s;
    }

    private void send() {
        try (KafkaProducer<byte[], byte[]> p = Producers.producer(bootstrap)) {
            for (int i = 0; i < WORDS; i++) {
                String word = "word" + i * i % 97;
                want.merge(word, 1L, Long::sum);
                p.send(new ProducerRecord<>(words, Producers.bytes("key" + i), Producers.bytes(word)));
            }
        }
    }

    private void counted() throws Exception {
        eventually("all words are counted", 50, () -> {
            for (ConsumerRecord<String, Long> r : reader.poll(Duration.ofMillis(100))) {
                equal("the next count of " + r.key(), got.merge(r.key(), 1L, Long::sum), r.value());
            }
            return got.equals(want);
        });
    }

    private static boolean runs(KafkaStreams s, int active, int standby) {
        return s.state() == KafkaStreams.State.RUNNING
            && s.metadataForLocalThreads().stream().allMatch(t -> t.activeTasks().size() == active && t.standbyTasks().size() == standby);
    }

    private static void leave(KafkaStreams s) {
        that(s.close(CloseOptions.timeout(Duration.ofSeconds(30)).withGroupMembershipOperation(GroupMembershipOperation.LEAVE_GROUP)),
            "an instance does not close");
    }

    private void oneInstance() throws Exception {
        tools.tool("ConfigCommand", "--entity-type", "groups", "--entity-name", app, "--alter", "--add-config", "streams.num.standby.replicas=1");
        send();
        one = start("one");
        counted();
        eventually("it runs all tasks", 20, () -> runs(one, 2 * PARTITIONS, 0));
    }

    private void secondInstance() throws Exception {
        two = start("two");
        send();
        eventually("each has half of the tasks", 50, () -> runs(one, PARTITIONS, PARTITIONS / 2) && runs(two, PARTITIONS, PARTITIONS / 2));
        counted();
        eventually("each knows where the other keeps the store", 20, () -> Stream.of(one, two).allMatch(s -> {
            List<StreamsMetadata> hosts = List.copyOf(s.streamsMetadataForStore("store"));
            return hosts.size() == 2 && hosts.stream().allMatch(h -> h.topicPartitions().size() == PARTITIONS && h.standbyTopicPartitions().size() == PARTITIONS / 2);
        }));
    }

    private void described() throws Exception {
        tools.tool(GROUPS, "--list").says(app);
        tools.tool(GROUPS, "--describe", "--group", app, "--state").says(app + "  .*  Stable  2");
        tools.tool(GROUPS, "--describe", "--group", app, "--members").says(app + "  .*  two-StreamThread-1.*ACTIVE: 0:\\[.*STANDBY: 1:\\[.*");
        tools.tool(GROUPS, "--describe", "--group", app, "--offsets").says(app + "  " + words + "  0  \\d+");
        tools.tool("GroupsCommand", "--list", "--streams").says(app + "  Streams  streams");
    }

    private void firstGoes() throws Exception {
        send();
        leave(one);
        send();
        counted();
        eventually("the second runs all tasks", 20, () -> runs(two, 2 * PARTITIONS, 0));
        leave(two);
    }

    private void deleted() throws Exception {
        eventually("the group is empty", 20, () -> tools.tool(GROUPS, "--list", "--state", "Empty").out.contains(app));
        tools.tool(GROUPS, "--reset-offsets", "--group", app, "--input-topic", words, "--to-offset", "3", "--execute").says(app + "  " + words + "  0  3");
        tools.tool(GROUPS, "--delete-offsets", "--group", app, "--input-topic", words).tells("Request succeeded");
        tools.tool(GROUPS, "--delete", "--group", app, "--delete-all-internal-topics").tells("was successful");
        tools.tool(GROUPS, "--list").saysNot(app);
        try (Admin admin = Admin.create(Producers.properties(bootstrap))) {
            eventually("the changelog is deleted", 20, () -> !admin.listTopics().names().get().contains(changelog));
        }
    }
}
