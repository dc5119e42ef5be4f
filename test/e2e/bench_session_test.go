package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/brokertest"
)

func TestBenchNamesTheEndOfItsSession(t *testing.T) {
	t.Parallel()
	address := brokertest.FreeAddresses(t, "127.0.0.1")[0]
	newBroker(t, "--data-dir", filepath.Join(t.TempDir(), "data")).Set("listeners=SASL_PLAINTEXT://"+address, "sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";`,
		"connections.max.reauth.ms=2000").StartAndAwait()
	c := commands(t, "-b", address, "--sasl-user", "alice", "--sasl-mechanism", "PLAIN")
	c.Env = []string{"MILLRACE_SASL_PASSWORD=secret"}
	_, said, code := c.Run("", "bench", "run", "--rate", "100", "--warmup", "0s", "--duration", "3s")
	if code == 0 || !strings.Contains(said, "the broker ends a session after 2s, and the mode raw does not log in again") {
		t.Errorf("exit code %d: %s", code, said)
	}
}
