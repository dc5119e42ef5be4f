package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/security/clientlogin"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/cloudtest"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// hostedCluster is a broker behind the login of a cloud, and a cluster that may link to it.
type hostedCluster struct {
	*testing.T
	gateway *cloudtest.Gateway
	env     []string
	file    string // the login of commands and of the link
	target  *brokertest.Node
}

func startHosted(t *testing.T, verify cloudtest.Verify, env []string) *hostedCluster {
	h := &hostedCluster{T: t, gateway: cloudtest.NewGateway(t), env: env, file: filepath.Join(t.TempDir(), "old.properties")}
	h.gateway.Serve(startServer(t, t.TempDir(), "advertised.listeners=PLAINTEXT://"+h.gateway.Address, "offsets.topic.num.partitions=1").Kafka, verify)
	h.target = brokertest.NewNode(t, binary, "--port", "0", "--data-dir", t.TempDir()).Set("millrace.link.dir=" + filepath.Dir(h.file))
	h.target.Env = env
	h.target.StartAndAwait()
	return h
}

func (h *hostedCluster) expect(exit int, line string, texts ...string) {
	h.Helper()
	if output := withEnv(h.T, h.env).Must(exit, line, texts...); strings.Contains(output, cloudtest.Secret) {
		h.Errorf("%s shows a secret:\n%s", line, output)
	}
}

func (h *hostedCluster) atSource(line string) string { return line + " --command-config " + h.file }
func (h *hostedCluster) atTarget(line string) string { return line + " -b " + h.target.Kafka }
func (h *hostedCluster) create() string {
	return h.atTarget("link create old --from " + h.gateway.Address)
}

// runCommands runs each family of commands that has connections of its own.
func (h *hostedCluster) runCommands() {
	h.expect(0, h.atSource("topic create orders"))
	h.expect(0, h.atSource("produce orders "+testfile.Temp(h, "record", "first")))
	h.expect(0, h.atSource("consume orders -e"), "first")
	h.expect(0, h.atSource("cluster slow"))
	h.expect(0, h.atSource("backup "+filepath.Join(h.TempDir(), "backup")))
	h.expect(0, h.atSource("log mirror --exit --topic orders --data-dir "+filepath.Join(h.TempDir(), "mirror")))
	// The exit code of a benchmark depends on the load of the machine.
	out, said, _ := withEnv(h.T, h.env).Run("", strings.Fields(h.atSource("bench run --mode raw --warmup 0s --duration 200ms --rate 50 --partitions 1"))...)
	if !strings.Contains(out, "acked + 0 failed") || strings.Contains(out+said, cloudtest.Secret) {
		h.Errorf("%s%s", out, said)
	}
}

// followLink creates a link whose first credentials expire soon. extend makes the later ones last.
func (h *hostedCluster) followLink(extend func()) {
	withEnv(h.T, h.env).Until(0, h.create(), "every client here can read the copies")
	wait.For(h, "a re-authentication", func() bool { return h.gateway.Reauthentications.Load() > 0 })
	extend()
	h.expect(0, h.atSource("produce orders "+testfile.Temp(h, "record", "second")))
	withEnv(h.T, h.env).Until(0, h.atTarget("consume orders -e"), "first", "second")
	withEnv(h.T, h.env).Until(0, h.atTarget("link promote old orders --yes --source-config "+h.file), "promoted orders")
	h.expect(cli.ExitFailed, h.atSource("produce orders "+testfile.Temp(h, "record", "late")), "has moved to another cluster")
	h.target.Stop()
	if log := h.target.Tail(1000); strings.Contains(log, cloudtest.Secret) {
		h.Errorf("the log shows a secret:\n%s", log)
	}
}

func TestCommandsAndLinksLogInAtConfluentCloud(t *testing.T) {
	t.Parallel()
	p := cloudtest.NewProvider(t)
	h := startHosted(t, p.Verify, []string{"KAFKA_OPTS=-D" + clientlogin.AllowedURLsProperty + "=" + p.URL, "MILLRACE_SASL_PASSWORD=of-another-cluster"})
	file := p.ConfluentFile(h.gateway.Address)
	for _, test := range []struct{ right, wrong, want string }{
		{"lkc-1", "lkc-2", "correct extension_logicalCluster"}, {"'hush'", "'hush2'", "invalid_client"},
	} {
		testfile.Write(t, h.file, strings.Replace(file, test.right, test.wrong, 1))
		h.expect(cli.ExitDenied, h.atSource("topic list"), test.want)
		h.expect(cli.ExitFailed, h.create(), test.want)
	}
	testfile.Write(t, h.file, strings.Replace(file, "/token", "/other", 1))
	h.expect(cli.ExitFailed, h.create(), clientlogin.AllowedURLsProperty)
	testfile.Write(t, h.file, file)
	h.runCommands()
	p.Life.Store(3)
	h.followLink(func() { p.Life.Store(3600) })
}

func TestCommandsAndLinksLogInAtAmazonMSK(t *testing.T) {
	t.Parallel()
	a := cloudtest.NewAWS(t)
	h := startHosted(t, a.MSK("127.0.0.1", "eu-west-1"), append(a.Env(), "AWS_REGION=eu-west-1"))
	testfile.Write(t, h.file, cloudtest.MSKFile(h.gateway.Address, ""))
	h.expect(cli.ExitDenied, h.atSource("topic list"), "there are no credentials of AWS")
	h.expect(cli.ExitFailed, h.create(), `millraceCredentials="instance"`)
	if n := a.MetadataRequests.Load(); n > 0 {
		t.Errorf("the metadata address got %d requests", n)
	}
	keys := withEnv(t, append(h.env, "AWS_ACCESS_KEY_ID=ENV", "AWS_SECRET_ACCESS_KEY="+cloudtest.SecretKey("ENV")))
	keys.Expect(0, "topic list --sasl-mechanism aws_msk_iam -b "+h.gateway.Address)
	keys.Env = append(keys.Env, "AWS_ACCESS_KEY_ID=OTHER")
	keys.Expect(cli.ExitDenied, h.atSource("topic list"), "refused the credentials of AWS", "kafka-cluster:Connect")
	testfile.Write(t, h.file, cloudtest.MSKFile(h.gateway.Address, `millraceCredentials="instance"`))
	h.runCommands()
	a.Life.Store(3)
	h.followLink(func() { a.Life.Store(3600) })
}

func TestAListenerRefusesTheMechanismOfMSK(t *testing.T) {
	t.Parallel()
	_, said, exit := millrace(t, "server", "--data-dir", t.TempDir(), "-o", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "-o", "sasl.enabled.mechanisms=AWS_MSK_IAM")
	if exit == cli.ExitOK || !strings.Contains(said, "AWS_MSK_IAM") {
		t.Errorf("exit code %d\n%s", exit, said)
	}
}
