package compat;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.connect.runtime.Connect;

/**
 * A worker of Kafka Connect with exactly-once support for sources. Its connector writes the numbers below COUNT to a topic.
 *
 * <p>Source feed --bootstrap HOST:PORT --topic TOPIC --count COUNT
 */
final class Source {
    public static void main(String[] args) throws Exception {
        Map<String, String> flags = new HashMap<>();
        for (int i = 1; i < args.length; i += 2) {
            flags.put(args[i].substring(2), args[i + 1]);
        }
        Feed.LIMIT.set(Integer.parseInt(flags.get("count")));
        // A worker reads its offsets topic to the end before it fences the old tasks. If a killed task has an open transaction there,
        // the worker waits for the timeout of that transaction.
        Connect<?> worker = Pipes.worker(flags.get("bootstrap"), "source-of-" + flags.get("topic"),
            Map.of("exactly.once.source.support", "enabled", "session.timeout.ms", "6000", "offset.flush.interval.ms", "100",
                "producer.transaction.timeout.ms", "20000"));
        HttpRequest connector = HttpRequest.newBuilder(URI.create(worker.rest().serverUrl().toString().replaceAll("/$", "") + "/connectors/feed/config"))
            .header("Content-Type", "application/json")
            .PUT(HttpRequest.BodyPublishers.ofString("{\"connector.class\":\"compat.Feed\",\"tasks.max\":\"2\",\"topic\":\"" + flags.get("topic") + "\"}")).build();
        HttpClient http = HttpClient.newHttpClient();
        for (int status = 0; status != 200 && status != 201; TimeUnit.MILLISECONDS.sleep(100)) { // others mean that the worker still joins its group
            status = http.send(connector, HttpResponse.BodyHandlers.discarding()).statusCode();
        }
        System.out.println("running");
        while (System.in.read() >= 0) { }
        worker.stop();
        worker.awaitStop();
        Runtime.getRuntime().halt(0);
    }
}
