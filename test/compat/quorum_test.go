//go:build compat

package compat

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/tools/brokerproc"
)

// TestMetadataQuorumTool follows Kafka's documentation. A directory that Kafka's tool has formatted
// starts a cluster, and a second node joins it. Kafka's tool makes the second node a voter and
// removes the first one. Then the second node is the only voter.
func TestMetadataQuorumTool(t *testing.T) {
	at, err := brokerproc.NewCluster(2)
	if err != nil {
		t.Fatal(err)
	}
	clients, controllers := at.Clients, at.Controllers
	var files, dirs []string
	for i := range 2 {
		dirs = append(dirs, filepath.Join(t.TempDir(), "data"))
		files = append(files, filepath.Join(t.TempDir(), "server.properties"))
		text := fmt.Sprintf(`process.roles=broker,controller
node.id=%d
controller.quorum.bootstrap.servers=%s
listeners=PLAINTEXT://%[3]s,CONTROLLER://%[4]s
advertised.listeners=PLAINTEXT://%[3]s,CONTROLLER://%[4]s
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
log.dirs=%[5]s
`, i+1, controllers[0], clients[i], controllers[i], dirs[i])
		testfile.Write(t, files[i], text)
	}
	formatKafka(t, files[0], "--standalone")
	var nodes []*server
	for _, file := range files {
		nodes = append(nodes, launchMillrace(t, "--config", file, "-o", "millrace.admin.listener=off"))
	}
	tool := func(args ...string) string {
		t.Helper()
		var said bytes.Buffer
		run(t, time.Minute, nil, &said, java(kafkaJars, "org.apache.kafka.tools.MetadataQuorumCommand", args...)...)
		return said.String()
	}
	directory := func(i int) string {
		properties := testfile.Read(t, dirs[i], "meta.properties")
		return regexp.MustCompile(`directory\.id=(\S+)`).FindStringSubmatch(properties)[1]
	}
	if said := tool("--bootstrap-server", clients[1], "--command-config", withVersionOne(t, files[1], dirs[1]), "add-controller"); !strings.Contains(said, "Added controller 2 with directory id "+directory(1)) {
		t.Error(said)
	}
	if said := tool("--bootstrap-controller", controllers[1], "remove-controller", "--controller-id", "1", "--controller-directory-id", directory(0)); !strings.Contains(said, "Removed KRaft controller 1") {
		t.Error(said)
	}
	said := tool("--bootstrap-server", clients[0], "describe", "--status")
	for _, want := range []string{`ClusterId: +bWlsbHJhY2UtY29tcGF0IQ`, `LeaderId: +2`, `CurrentVoters: +\[{"id": 2,`, `CurrentObservers: +\[{"id": 1,`} {
		if !regexp.MustCompile(want).MatchString(said) {
			t.Errorf("%s is missing:\n%s", want, said)
		}
	}
	nodes[0].Stop()
	run(t, time.Minute, nil, io.Discard, millrace, "topic", "create", "alone", "-b", clients[1])
	nodes[1].Stop()
}

// withVersionOne returns the configuration for add-controller that docs/compatibility.md describes.
// The tool refuses the meta.properties of a node that has begun its journal.
func withVersionOne(t *testing.T, config, dataDir string) string {
	dir := t.TempDir()
	copyFile := func(from string, change func(string) string) string {
		to := filepath.Join(dir, filepath.Base(from))
		text, err := os.ReadFile(from)
		if err == nil {
			err = os.WriteFile(to, []byte(change(string(text))), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		return to
	}
	copyFile(filepath.Join(dataDir, "meta.properties"), strings.NewReplacer("version=2", "version=1").Replace)
	return copyFile(config, func(text string) string { return text + "metadata.log.dir=" + dir + "\n" })
}
