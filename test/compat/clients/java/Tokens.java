package compat;

import static compat.Steps.equal;
import static compat.Steps.eventually;
import static compat.Steps.fails;

import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.errors.UnsupportedByAuthenticationException;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** kafka-delegation-tokens, and clients that log in with its token. This process logs in as the administrator admin. */
final class Tokens {
    private static final String TOKENS = "DelegationTokenCommand";

    private final String bootstrap;
    private final Tools tools;
    private final String owner = Steps.name("owner");
    private final String topic;
    private DelegationToken token;

    private Tokens(String bootstrap) throws Exception {
        this.bootstrap = bootstrap;
        tools = new Tools(bootstrap);
        topic = Producers.create(bootstrap, Steps.name("tokens"), 1, Map.of());
    }

    static void run(Steps steps, String bootstrap, String[] args) throws Exception {
        Tokens t = new Tokens(bootstrap);
        steps.step("kafka-delegation-tokens creates a token", t::create);
        steps.step("a token has the rights of its owner", t::write);
        steps.step("kafka-delegation-tokens renews and expires the token", t::expire);
    }

    private Properties withToken() {
        Properties p = Producers.properties(bootstrap, "retries", "3", "delivery.timeout.ms", "30000", "request.timeout.ms", "20000", "linger.ms", "0");
        p.putAll(Producers.login(token.tokenInfo().tokenId(), token.hmacAsBase64String(), "SCRAM-SHA-512"));
        p.put("sasl.jaas.config", p.getProperty("sasl.jaas.config").replace(";", " tokenauth=\"true\";"));
        return p;
    }

    private long send() throws Exception {
        try (var p = new KafkaProducer<>(withToken(), new ByteArraySerializer(), new ByteArraySerializer())) {
            return p.send(new ProducerRecord<>(topic, new byte[10])).get(30, TimeUnit.SECONDS).offset();
        }
    }

    private List<DelegationToken> list() throws Exception {
        try (Admin admin = Admin.create(Producers.properties(bootstrap))) {
            return admin.describeDelegationToken().delegationTokens().get(30, TimeUnit.SECONDS);
        }
    }

    private void create() throws Exception {
        Tool created = tools.tool(TOKENS, "--create", "--max-life-time-period", "-1", "--owner-principal", "User:" + owner, "--renewer-principal", "User:admin");
        eventually("the token is listed", 20, () -> list().size() == 1);
        token = list().get(0);
        equal("the owner", "User:" + owner, token.tokenInfo().ownerAsString());
        created.tells(token.hmacAsBase64String());
        tools.tool(TOKENS, "--describe", "--owner-principal", "User:" + owner).tells(token.tokenInfo().tokenId()).tells("[User:admin]");
    }

    private void write() throws Exception {
        fails(TopicAuthorizationException.class, this::send);
        tools.tool("AclCommand", "--add", "--allow-principal", "User:" + owner, "--producer", "--topic", topic);
        eventually("the token may write", 20, () -> {
            try {
                return send() >= 0;
            } catch (ExecutionException e) { // Kafka's brokers learn of new ACLs after the response
                return false;
            }
        });
        try (Admin admin = Admin.create(withToken())) {
            fails(UnsupportedByAuthenticationException.class, () -> admin.createDelegationToken().delegationToken().get(30, TimeUnit.SECONDS));
        }
    }

    private void expire() throws Exception {
        tools.tool(TOKENS, "--renew", "--renew-time-period", "-1", "--hmac", token.hmacAsBase64String()).tells("Completed renew operation");
        tools.tool(TOKENS, "--expire", "--expiry-time-period", "-1", "--hmac", token.hmacAsBase64String()).tells("Completed expire operation");
        eventually("the token is removed", 20, () -> list().isEmpty());
        fails(SaslAuthenticationException.class, this::send);
    }
}
