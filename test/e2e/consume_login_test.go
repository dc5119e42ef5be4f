package e2e

import (
	"bufio"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// While a secret is rotated, a broker may refuse the password of a running consumer for a moment.
func TestConsumeOutlastsRefusedLogins(t *testing.T) {
	t.Parallel()
	accepting := func(password string) string {
		return "listener.name.sasl_plaintext.plain.sasl.jaas.config=" +
			`org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="` + password + `";`
	}
	b := start(t, t.TempDir(), 0, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN", accepting("secret"))
	b.Command = append(b.Command, "--port", strconv.Itoa(b.Port())) // the restarts keep the port
	flags := []string{"-b", b.Kafka, "--sasl-user", "alice", "--sasl-mechanism", "PLAIN", "--timeout", "60s"}
	tool := commands(t, flags...)
	tool.Env = []string{"MILLRACE_SASL_PASSWORD=secret"}
	tool.Succeed("before\n", "produce", "t")

	consume := exec.CommandContext(bounded(t), millrace, append([]string{"consume", "t", "-n", "2"}, flags...)...)
	var said strings.Builder
	consume.Env, consume.Stderr = tool.Env, &said
	pipe, err := consume.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := consume.Start(); err != nil {
		t.Fatal(err)
	}
	out := bufio.NewReader(pipe)
	if line, err := out.ReadString('\n'); line != "before\n" {
		t.Fatalf("the first line is %q: %v", line, err)
	}
	b.Set(accepting("other")).Restart()
	wait.For(t, "several refused logins", func() bool { return strings.Count(b.Log(), "login failed") >= 8 })
	b.Set(accepting("secret")).Restart()
	tool.Succeed("after\n", "produce", "t")
	rest, _ := io.ReadAll(out) // Wait has the cause of an error
	if err := consume.Wait(); err != nil || string(rest) != "after\n" {
		t.Errorf("consume has printed %q: %v\n%s", rest, err, &said)
	}
}
