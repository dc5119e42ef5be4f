package compat;

import static compat.Steps.equal;
import static compat.Steps.eventually;
import static compat.Steps.that;

import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Java's share consumer, and Kafka's tools for share groups. */
final class Shares {
    private static final String TOOL = "consumer.group.ShareGroupCommand";
    private static final Duration POLL = Duration.ofMillis(100);

    private final String bootstrap;
    private final Admin admin;

    private Shares(String bootstrap) {
        this.bootstrap = bootstrap;
        admin = Admin.create(Producers.properties(bootstrap));
    }

    static void run(Steps steps, String bootstrap, String[] args) throws Exception {
        Shares s = new Shares(bootstrap);
        steps.step("two members share a partition", s::twoMembers);
        steps.step("release, reject and the delivery limit", s::explicit);
        steps.step("renew", s::renew);
        steps.step("read_committed", s::committed);
        steps.step("kafka-share-groups and the console consumer", s::tool);
    }

    /** Reads while the test restarts and kills brokers. It asks for each fault with a file in $FAULTS, which the test removes afterwards. */
    static void restarts(Steps steps, String bootstrap, String[] args) throws Exception {
        Shares s = new Shares(bootstrap);
        String topic = Producers.create(bootstrap, Steps.name("share-restarts"), 6, Map.of());
        s.configure(topic);
        Set<String> seen = new HashSet<>();
        try (var a = s.consumer(topic, "max.poll.records", "50"); var b = s.consumer(topic, "max.poll.records", "50")) {
            for (int n = 0; n < 4; n++) {
                int end = (n + 1) * 4_000;
                Path fault = Path.of(System.getenv("FAULTS"), Integer.toString(n));
                steps.step("fault " + n, () -> {
                    Consumers.send(bootstrap, topic, end - 4_000, end);
                    boolean asked = false;
                    while (seen.size() < end || Files.exists(fault)) {
                        a.poll(POLL).forEach(r -> seen.add(text(r.value())));
                        b.poll(POLL).forEach(r -> seen.add(text(r.value())));
                        if (!asked && seen.size() > end - 4_000) {
                            Files.createFile(fault);
                            asked = true;
                        }
                    }
                });
            }
            steps.step("all records are acknowledged", () -> eventually("a lag of 0", 50, () -> {
                a.poll(POLL);
                b.poll(POLL);
                return s.lag(topic) == 0;
            }));
        }
    }

    private static String text(byte[] b) {
        return new String(b, StandardCharsets.UTF_8);
    }

    /** Sets the settings of a group. It starts at the first record. */
    private void configure(String group, String... settings) throws Exception {
        List<AlterConfigOp> ops = new ArrayList<>(List.of(new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET)));
        for (int i = 0; i < settings.length; i += 2) {
            ops.add(new AlterConfigOp(new ConfigEntry(settings[i], settings[i + 1]), AlterConfigOp.OpType.SET));
        }
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), ops)).all().get();
    }

    /** A member of the group that has the name of its topic. */
    private KafkaShareConsumer<byte[], byte[]> consumer(String topic, String... config) {
        var p = Producers.properties(bootstrap, config);
        p.put("group.id", topic);
        var c = new KafkaShareConsumer<>(p, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        c.subscribe(List.of(topic));
        return c;
    }

    private long lag(String group) throws Exception {
        var offsets = admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(group).get();
        return offsets.isEmpty() ? -1 : offsets.values().stream().mapToLong(o -> o == null ? 1 : o.lag().orElse(1L)).sum();
    }

    private void twoMembers() throws Exception {
        String topic = Producers.create(bootstrap, Steps.name("share-two"), 1, Map.of());
        configure(topic);
        Consumers.send(bootstrap, topic, 0, 5_000);
        List<Set<Long>> got = List.of(new HashSet<>(), new HashSet<>());
        try (var a = consumer(topic, "max.poll.records", "100"); var b = consumer(topic, "max.poll.records", "100", "share.acquire.mode", "record_limit")) {
            // Each member stops at its first records until the other one has some, too.
            eventually("records for both members", 50, () -> {
                for (int i = 0; i < 2; i++) {
                    if (got.get(i).isEmpty()) {
                        Set<Long> mine = got.get(i);
                        List.of(a, b).get(i).poll(POLL).forEach(r -> mine.add(r.offset()));
                    }
                }
                return !got.get(0).isEmpty() && !got.get(1).isEmpty();
            });
            that(got.get(1).size() <= 100, "record_limit gives " + got.get(1).size() + " records");
            that(got.get(0).stream().noneMatch(got.get(1)::contains), "both members hold a record");
            Set<Long> all = new HashSet<>(got.get(0));
            all.addAll(got.get(1));
            eventually("all records are accepted", 50, () -> {
                List.of(a, b).forEach(c -> c.poll(Duration.ofMillis(10)).forEach(r -> all.add(r.offset())));
                return all.size() == 5_000 && lag(topic) == 0;
            });
        }
    }

    private void explicit() throws Exception {
        String topic = Producers.create(bootstrap, Steps.name("share-explicit"), 1, Map.of());
        configure(topic, "share.delivery.count.limit", "3");
        Consumers.send(bootstrap, topic, 0, 4);
        Map<Long, Short> last = new TreeMap<>();
        try (var c = consumer(topic, "share.acknowledgement.mode", "explicit")) {
            eventually("a lag of 0", 50, () -> {
                for (ConsumerRecord<byte[], byte[]> r : c.poll(POLL)) {
                    short count = r.deliveryCount().orElseThrow();
                    last.put(r.offset(), count);
                    boolean fails = r.offset() == 1 || r.offset() == 2 && count == 1;
                    c.acknowledge(r, fails ? AcknowledgeType.RELEASE : r.offset() == 3 ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
                }
                c.commitSync();
                return lag(topic) == 0;
            });
        }
        equal("the last delivery counts", "{0=1, 1=3, 2=2, 3=1}", last.toString());
    }

    private void renew() throws Exception {
        String topic = Producers.create(bootstrap, Steps.name("share-renew"), 1, Map.of());
        configure(topic, "share.record.lock.duration.ms", "20000");
        Consumers.send(bootstrap, topic, 0, 1);
        List<Short> counts = new ArrayList<>();
        try (var c = consumer(topic, "share.acknowledgement.mode", "explicit")) {
            eventually("three renewals", 50, () -> {
                for (ConsumerRecord<byte[], byte[]> r : c.poll(POLL)) {
                    counts.add(r.deliveryCount().orElseThrow());
                    c.acknowledge(r, counts.size() < 4 ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT);
                }
                return counts.size() >= 4 && lag(topic) == 0;
            });
            equal("the lock duration", 20_000, c.acquisitionLockTimeoutMs().orElse(0));
        }
        equal("the delivery counts", "[1, 1, 1, 1]", counts.toString());
    }

    private void committed() throws Exception {
        String topic = Producers.create(bootstrap, Steps.name("share-committed"), 1, Map.of());
        configure(topic, "share.isolation.level", "read_committed");
        try (KafkaProducer<byte[], byte[]> p = Producers.producer(bootstrap, "transactional.id", topic)) {
            p.initTransactions();
            for (int i = 0; i < 6; i++) {
                p.beginTransaction();
                p.send(new ProducerRecord<>(topic, Producers.bytes("v" + i))).get();
                if (i % 2 == 0) {
                    p.commitTransaction();
                } else {
                    p.abortTransaction();
                }
            }
        }
        List<String> got = new ArrayList<>();
        try (var c = consumer(topic)) {
            eventually("a lag of 0", 50, () -> {
                c.poll(POLL).forEach(r -> got.add(text(r.value())));
                return lag(topic) == 0;
            });
        }
        equal("the records", List.of("v0", "v2", "v4"), got);
    }

    private void tool() throws Exception {
        Tools t = new Tools(bootstrap);
        String topic = Producers.create(bootstrap, Steps.name("share-tool"), 1, Map.of());
        configure(topic);
        Consumers.send(bootstrap, topic, 0, 10);
        try (var c = consumer(topic, "client.id", "worker")) {
            eventually("a lag of 0", 50, () -> c.poll(POLL).isEmpty() && lag(topic) == 0);
            t.tool(TOOL, "--list").says(topic);
            t.tool(TOOL, "--list", "--state").says(topic + "  Stable");
            t.tool(TOOL, "--describe", "--group", topic).says(topic + "  " + topic + "  0  10  0");
            t.tool(TOOL, "--describe", "--group", topic, "--members").says(topic + "  \\S+  \\S+  worker  1  " + topic + ":0");
            t.tool(TOOL, "--describe", "--group", topic, "--state").says(topic + "  .*  Stable  1");
            t.tool("GroupsCommand", "--list", "--share").says(topic + "  Share  share");
        }
        eventually("an empty group", 50, () -> admin.describeShareGroups(List.of(topic)).all().get().get(topic).members().isEmpty());
        t.tool(TOOL, "--reset-offsets", "--group", topic, "--topic", topic, "--to-earliest", "--execute").says(topic + "  " + topic + "  0  0");
        t.tool(TOOL, "--describe", "--group", topic).says(topic + "  " + topic + "  0  0  10");
        t.tool("consumer.ConsoleShareConsumer", "--group", topic, "--topic", topic, "--max-messages", "10").says("value-0").says("value-9");
        eventually("an empty group", 50, () -> admin.describeShareGroups(List.of(topic)).all().get().get(topic).members().isEmpty());
        t.tool(TOOL, "--delete-offsets", "--group", topic, "--topic", topic).says(topic + "  Successful");
        t.tool(TOOL, "--delete", "--group", topic).tells("was successful");
        t.tool(TOOL, "--list").saysNot(topic);
    }
}
