package compat;

import static compat.Steps.equal;
import static compat.Steps.eventually;
import static compat.Steps.that;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Moves of a replica between the two log directories of broker 1, with Kafka's tools. */
final class Disks {
    private static final int RECORDS = 200;

    private final Tools tools;
    private final String topic;
    private String home;
    private String other;
    private String rollback; // the file that the tool has printed before the move

    private Disks(String bootstrap) throws Exception {
        tools = new Tools(bootstrap);
        topic = Producers.create(bootstrap, Steps.name("disks"), 1, Map.of());
        try (var p = Producers.producer(bootstrap)) {
            for (int i = 0; i < RECORDS; i++) {
                p.send(new ProducerRecord<>(topic, new byte[5_000]));
            }
        }
        var m = Pattern.compile("\\{\"partitions\":\\[(.*?)\\],\"error\":null,\"logDir\":\"([^\"]+)\"").matcher(logDirs());
        while (m.find()) {
            if (m.group(1).isEmpty()) {
                other = m.group(2);
            } else {
                home = m.group(2);
            }
        }
        that(home != null && other != null, "kafka-log-dirs prints " + logDirs());
    }

    static void run(Steps steps, String bootstrap, String[] args) throws Exception {
        Disks d = new Disks(bootstrap);
        steps.step("a throttled move is shown and cancelled", d::cancelled);
        steps.step("a move is verified", d::moved);
        steps.step("the printed file rolls it back", d::rolledBack);
    }

    private String logDirs() throws Exception {
        return tools.tool("LogDirsCommand", "--describe", "--topic-list", topic).out;
    }

    private String plan(String dir) {
        return "{\"version\":1,\"partitions\":[{\"topic\":\"" + topic + "\",\"partition\":0,\"replicas\":[1],\"log_dirs\":[\"" + dir + "\"]}]}";
    }

    private Tool reassign(String plan, String... args) throws Exception {
        Path file = Files.writeString(Files.createTempFile("reassign", ".json"), plan);
        try {
            return tools.tool("reassign.ReassignPartitionsCommand", Tools.join(args, new String[] {"--reassignment-json-file", file.toString()}));
        } finally {
            Files.delete(file);
        }
    }

    private void cancelled() throws Exception {
        reassign(plan(other), "--execute", "--replica-alter-log-dirs-throttle", "1000").tells("Successfully started moving log directory to " + other);
        that(Pattern.compile("\"offsetLag\":[1-9]\\d*,\"isFuture\":true").matcher(logDirs()).find(), "kafka-log-dirs prints " + logDirs());
        reassign(plan(other), "--verify").says("Reassignment of replica " + topic + "-0-1 is still in progress.");
        reassign(plan(other), "--cancel").tells("Successfully started moving log directory to " + home);
        that(!logDirs().contains("\"isFuture\":true"), "kafka-log-dirs prints " + logDirs());
        awaitIn(plan(home));
    }

    private void moved() throws Exception {
        List<String> printed = reassign(plan(other), "--execute").lines();
        rollback = printed.stream().filter(l -> l.startsWith("{\"version\"")).findFirst().orElseThrow();
        awaitIn(plan(other));
    }

    private void rolledBack() throws Exception {
        that(rollback.contains(home), "the rollback file is " + rollback);
        reassign(rollback, "--execute");
        awaitIn(rollback);
        equal("the end of the log", topic + ":0:" + RECORDS, tools.tool("GetOffsetShell", "--topic", topic).out.strip());
    }

    private void awaitIn(String plan) throws Exception {
        eventually("the move is complete", 20, () -> reassign(plan, "--verify").out.contains("Reassignment of replica " + topic + "-0-1 completed successfully."));
    }
}
