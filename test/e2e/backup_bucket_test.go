package e2e

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/wait"
)

// The command is killed when its new objects are written, and its manifest is not.
func TestABackupInS3SurvivesAKill(t *testing.T) {
	t.Parallel()
	s3 := storetest.NewServer(t, nil)
	b := start(t, t.TempDir(), 0, "millrace.admin.listener=off")
	tool := commands(t)
	url := s3.URL("prod")
	tool.Must(0, "topic create t -b "+b.Kafka)
	tool.Env = s3.Env()
	restored := func(want string) {
		t.Helper()
		dir := t.TempDir()
		tool.Must(0, "restore "+url+" --data-dir "+dir)
		wantValues(t, start(t, dir, 0, "millrace.admin.listener=off").Kafka, "t", want)
	}
	save := "backup " + url + " -b " + b.Kafka
	produceValues(t, b.Client(), "t", "a")
	tool.Must(0, save, "to "+url+"/")
	produceValues(t, b.Client(), "t", "b")

	var reached atomic.Bool
	s3.SetHook(func(kind storetest.Kind, name string) error {
		if kind == storetest.Put && strings.HasSuffix(name, "manifest.json") {
			reached.Store(true)
			return storetest.ErrInjected
		}
		return nil
	})
	process, end := tool.Begin(save)
	wait.For(t, "the PUT of the manifest", reached.Load)
	tool.Must(1, save, "another backup is using", "or delete "+s3.URL(""))
	if err := process.Kill(); err != nil {
		t.Fatal(err)
	}
	end()
	s3.SetHook(nil)
	restored("a")

	// The manifest of the killed call may still arrive, so its objects stay.
	before := storetest.Sizes(t, s3, "")
	tool.Must(0, save)
	after := storetest.Sizes(t, s3, "")
	for name := range before {
		if _, kept := after[name]; !kept && strings.Contains(name, "/records/") {
			t.Errorf("the next call has deleted %s", name)
		}
	}
	restored("a b")
}

func TestABackupInAFileBucket(t *testing.T) {
	t.Parallel()
	b := start(t, t.TempDir(), 0, "millrace.admin.listener=off")
	tool := commands(t)
	dir := t.TempDir()
	tool.Must(0, "topic create t -b "+b.Kafka)
	produceValues(t, b.Client(), "t", "a")
	tool.Must(1, "backup file://"+dir+"/unmounted -b "+b.Kafka, "does not exist", "mount")
	tool.Must(0, "backup file://"+dir+" -b "+b.Kafka)
	wantValues(t, startRestored(t, "file://"+dir).Kafka, "t", "a")
	tool.Must(2, "backup verify file://"+dir+" --cluster other", "only of", "1 partition")
	tool.Must(2, "backup verify "+dir+" --cluster other", "is a directory")
	tool.Must(2, "backup gs://name", "s3://name/prefix")
	tool.Must(2, "restore s3://name --bucket-endpoint s3://name", "not that of a server")
}
