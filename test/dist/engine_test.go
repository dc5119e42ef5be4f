//go:build dist

package dist

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/wait"
)

// project is a Compose file in the container engine of engine.sh.
type project struct {
	t    *testing.T
	args []string
	env  []string
}

// up starts a Compose file. The project has a name of its own, so it shares no volume with the user's.
func up(t *testing.T, name, file string, env ...string) *project {
	if os.Getenv("MILLRACE_TEST_ENGINE") == "" {
		t.Skip("skipped: the tests with a container engine, which `make check-engine` runs")
	}
	p := &project{t, []string{"--project-name", "millrace-test-" + name, "--file", file, "--progress", "quiet"}, env}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := p.compose("logs", "--tail", "40").CombinedOutput() // the test has failed already
			t.Logf("%s", logs)
		}
		run(t, p.compose("down", "--volumes", "--timeout", "0"))
	})
	p.up()
	return p
}

func (p *project) up() {
	p.t.Helper()
	run(p.t, p.compose("up", "--detach", "--pull", "never"))
}

func (p *project) compose(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	p.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, filepath.Join(os.Getenv("MILLRACE_TEST_TOOLS"), "docker-compose"), append(p.args[:len(p.args):len(p.args)], args...)...)
	cmd.Env = append(os.Environ(), p.env...)
	return cmd
}

func (p *project) exec(service string, args ...string) *exec.Cmd {
	return p.compose(append([]string{"exec", "-T", service}, args...)...)
}

func (p *project) want(text, service string, args ...string) {
	p.t.Helper()
	if got := run(p.t, p.exec(service, args...)); !strings.Contains(got, text) {
		p.t.Errorf("%s: %s printed %q, want %q", service, strings.Join(args, " "), got, text)
	}
}

// The application starts only after all health checks have passed and the init container has succeeded.
func TestEngineRunsFilesForOtherImages(t *testing.T) {
	data := openDir(t)
	must(t, os.Chown(data, 1000, 1000))
	p := up(t, "other-images", "testdata/other-images.yaml", "DATA="+data)
	for _, broker := range []string{"apache", "bitnami", "production"} {
		p.want("\tPartitionCount: 3\t", "application", "kafka-topics", "--bootstrap-server", broker+":9092", "--describe", "--topic", "a")
	}
	readText(t, data, "meta.properties")
}

func TestEngineRunsTheComposeFile(t *testing.T) {
	p := up(t, "cluster", filepath.Join(deployFolder, "compose.yaml"))
	awaitHealth := func() {
		t.Helper()
		wait.ForNoError(t, "a healthy cluster", func() error { return try(p.exec("millrace-1", "/millrace", "cluster", "health")) })
	}
	run(t, p.compose("up", "--detach", "--wait", "--no-deps", "--no-recreate", "millrace-1", "millrace-2", "millrace-3"))
	awaitHealth()
	run(t, p.exec("millrace-1", "/millrace", "topic", "create", "orders", "-p", "1", "-r", "3"))
	produce := p.exec("millrace-1", "/millrace", "produce", "orders")
	produce.Stdin = strings.NewReader("one\ntwo\n")
	run(t, produce)

	// All nodes are killed, and come back in new containers.
	run(t, p.compose("down", "--timeout", "0"))
	p.up()
	awaitHealth()
	p.want("one\ntwo\n", "millrace-2", "/millrace", "consume", "orders", "-o", "start", "-n", "2")

	// A client on the host gets the two files that the manual names.
	files := t.TempDir()
	for _, name := range []string{"ca.crt", "admin-password"} {
		run(t, p.compose("cp", "millrace-1:/etc/millrace/secrets/"+name, files))
	}
	list := exec.Command(tool, "topic", "list", "-b", "127.0.0.1:19092", "--tls-ca", filepath.Join(files, "ca.crt"),
		"--sasl-user", "admin", "--sasl-password-file", filepath.Join(files, "admin-password"))
	if got := run(t, list); !strings.Contains(got, "orders") {
		t.Errorf("the topics are %q", got)
	}
}
