//go:build compat

package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/testfile"
)

// After kill -9 some records may be only in Millrace's journal, which Kafka does not know. Kafka
// refuses the directory with a message, and Millrace's own commands for a move ask for a clean
// stop. After that, both accept it.
func TestKafkaRefusesADirectoryWithAJournal(t *testing.T) {
	dir := t.TempDir()
	b := startMillrace(t, dir)
	c := connect(t, b.Kafka, kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(0))
	produce := func() {
		t.Helper()
		brokertest.Produce(t, c, kgo.StringRecord("x"))
	}
	version := func() string {
		text := testfile.Read(t, dir, "meta.properties")
		_, v, _ := strings.Cut(text, "\nversion=")
		return v[:1]
	}
	produce()
	b.Await(time.Minute, func() bool { return version() == "2" }) // the journal is made in the background
	produce()
	b.Kill()

	config := kafkaProperties(t, t.TempDir())
	text, err := os.ReadFile(config)
	if err != nil {
		t.Fatal(err)
	}
	at := filepath.Join(filepath.Dir(config), "data")
	testfile.Write(t, config, bytes.ReplaceAll(text, []byte("log.dirs="+at), []byte("log.dirs="+dir)))
	var said bytes.Buffer
	if err := try(t, 2*time.Minute, nil, &said, &said, java(kafkaJars, "kafka.Kafka", config)...); err == nil || !strings.Contains(said.String(), "Unknown meta.properties version number 2") {
		t.Errorf("Kafka starts in a directory with a journal: %v\n%s", err, tail(said.String(), 20))
	}
	export := []string{millrace, "log", "export", filepath.Join(t.TempDir(), "kafka"), "--data-dir", dir, "--dry-run"}
	if err := try(t, time.Minute, nil, nil, nil, export...); err == nil || !strings.Contains(err.Error(), "start the server again, and stop it with SIGTERM") {
		t.Errorf("log export: %v", err)
	}

	b.StartAndAwait()
	b.Stop()
	said.Reset()
	if err := try(t, time.Minute, nil, &said, &said, java(kafkaJars, "kafka.tools.StorageTool", "info", "-c", config)...); err != nil || !strings.Contains(said.String(), "version=1") || strings.Contains(said.String(), "problem") {
		t.Errorf("Kafka does not know the directory after a clean stop: %v\n%s", err, &said)
	}
	if err := try(t, time.Minute, nil, nil, nil, export...); err != nil {
		t.Errorf("log export after a clean stop: %v", err)
	}
}
