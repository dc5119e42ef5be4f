package kafkatest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The program of another module. It can use only what is public.
const outside = `package shop

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/kafkatest"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

func TestShop(t *testing.T) {
	k := kafkatest.Start(t)
	k.Fail(kafkatest.Produce, "NOT_LEADER_OR_FOLLOWER").Once()
	k.Produce("orders", kafkatest.Record{Value: "tea"})
	var got []kafkatest.Record = k.Records("orders")
	if len(got) != 1 || got[0].Value != "tea" {
		t.Errorf("got %v", got)
	}
}

func TestBroker(t *testing.T) {
	n, err := broker.Start(broker.Options{Properties: "listeners=PLAINTEXT://127.0.0.1:0", DataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Kill()
	if n.Addrs()["PLAINTEXT"].Port() == 0 {
		t.Error("no port")
	}
	if _, err := broker.Start(broker.Options{Properties: "num.partition=3"}); err == nil {
		t.Error("an unknown setting")
	}
}

func TestEngine(t *testing.T) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	var disk engine.FS // the real one
	d, err := engine.OpenDir(engine.DirOptions{FS: disk, Path: t.TempDir(), Go: func(job func()) { jobs.Go(job) }})
	if err != nil {
		t.Fatal(err)
	}
	l := d.Log("orders", wire.UUID{1}, 0, engine.Config{})
	var b record.Builder
	b.Add(time.Now().UnixMilli(), nil, []byte("tea"))
	batch, _, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	for {
		if _, err = l.Append(batch, 0, time.Now().UnixMilli()); !errors.Is(err, engine.ErrWait) {
			break
		}
		ready := make(chan struct{})
		l.WhenReady(func() { close(ready) })
		<-ready
	}
	if err != nil {
		t.Fatal(err)
	}
	var s engine.Slice
	if s, err = l.Read(0, l.LogEnd(), 1000, true, true); err != nil || s.Length == 0 {
		t.Errorf("%d bytes, %v", s.Length, err)
	}
	s.Release()
	if err := d.Close(true); err != nil {
		t.Error(err)
	}
}
`

func TestAnotherModuleUsesThePublicNames(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it compiles another module")
	}
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// In a workspace the other module has the same dependencies, and uses the packages that are
	// already compiled. Go may have to download go.mod files that a build of this module never reads.
	for name, text := range map[string]string{"go.mod": "module example.com/shop\n\ngo 1.27.0\n", "shop_test.go": outside} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"work", "init", ".", root}, {"test", "-vet=off", "-count=1", "."}} {
		cmd := exec.Command("go", args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOWORK="+filepath.Join(dir, "go.work"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
	}
}
