package main

import (
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// The variables are like those of the images' examples with separate controllers. A controller has one
// listener, no protocol map and no key, but settings for brokers. A broker has no controller listener.
func TestContainersWithSeparateControllers(t *testing.T) {
	t.Parallel()
	type images struct{ prefix, protocol string }
	for _, image := range effort.Pick([]images{{"KAFKA_", "SSL"}}, []images{{"KAFKA_", "SSL"}, {"KAFKA_", "PLAINTEXT"}, {"KAFKA_CFG_", "PLAINTEXT"}}) {
		t.Run(image.prefix+image.protocol, func(t *testing.T) {
			count := effort.Pick(1, 3)
			at, ca := brokertest.Addresses(t, 3+count).Separate(count), certtest.NewAuthority(t)
			key := ca.KeystoreFor("node.pem", pkix.Name{CommonName: "node"}, "localhost")
			launch := func(i int, role string, variables ...string) *brokertest.Node {
				variables = append(variables, fmt.Sprint("NODE_ID=", i+1), "PROCESS_ROLES="+role, "CONTROLLER_QUORUM_VOTERS="+at.Voters(),
					"CONTROLLER_LISTENER_NAMES=CONTROLLER", "OFFSETS_TOPIC_REPLICATION_FACTOR=1", "BROKER_SESSION_TIMEOUT_MS=30000")
				for j := range variables {
					variables[j] = image.prefix + variables[j]
				}
				return launchContainer(t, variables)
			}
			var controllers, brokers []*brokertest.Node
			for i := 3; i < 3+count; i++ {
				controllers = append(controllers, launch(i, "controller", "LISTENERS=CONTROLLER://"+at.Controllers[i], "INTER_BROKER_LISTENER_NAME=PLAINTEXT"))
			}
			for _, p := range controllers { // Compose may start the brokers only after this check
				awaitContainer(p)
				withEnv(t, p.Env).Until(0, "healthcheck", "0 brokers, controller ")
			}
			client := []string{"MILLRACE_BROKERS=" + at.Clients[0]}
			for i := range 3 {
				variables := []string{"LISTENERS=INNER://" + at.Clients[i], "ADVERTISED_LISTENERS=INNER://" + at.Clients[i], "INTER_BROKER_LISTENER_NAME=INNER",
					"LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,INNER:" + image.protocol}
				if image.protocol == "SSL" {
					variables = append(variables, "SSL_KEYSTORE_LOCATION="+key, "SSL_TRUSTSTORE_LOCATION="+ca.File, "SSL_CLIENT_AUTH=required",
						"SSL_ENDPOINT_IDENTIFICATION_ALGORITHM=")
				}
				brokers = append(brokers, launch(i, "broker", variables...))
			}
			for _, p := range brokers {
				awaitContainer(p)
			}
			if image.protocol == "SSL" {
				client = append(client, "MILLRACE_COMMAND_CONFIG="+testfile.Temp(t, "client.properties", fmt.Sprintf(
					"security.protocol=SSL\nssl.keystore.location=%s\nssl.truststore.location=%s\nssl.endpoint.identification.algorithm=\n", key, ca.File)))
			}
			m := withEnv(t, client)
			m.Until(0, "topic create orders -r 3 -c min.insync.replicas=3")
			m.Succeed("hello", "produce", "orders")
			m.Must(0, "consume orders -n 1 -o start", "hello\n")
			for _, p := range slices.Concat(controllers, brokers) {
				if log := p.Log(); strings.Contains(log, "connection closed") || strings.Contains(log, "has failed") || strings.Count(log, "has tried TLS") > 1 {
					t.Errorf("the log is alarming:\n%s", log)
				}
			}
			withoutAdmin := withEnv(t, append(slices.Clip(controllers[0].Env), "KAFKA_MILLRACE_ADMIN_LISTENER=off"))
			withoutAdmin.Until(0, "healthcheck", "the listener responds")
			controllers[0].Kill()
			withoutAdmin.Expect(cli.ExitUnhealthy, "healthcheck")
		})
	}
}
