package e2e

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/effort"
)

// The node sees a machine with 128 MiB and many cores, in a mount namespace of its own.
func TestASmallMachineWithManyCores(t *testing.T) {
	t.Parallel()
	for _, cores := range effort.Pick([]int{192}, []int{16, 64, 192}) {
		wrapper := append([]string{"unshare", "-rm"}, shell(fmt.Sprintf(
			"echo 'MemTotal: 131072 kB' >%[1]s/meminfo && mount --bind %[1]s/meminfo /proc/meminfo && export GOMAXPROCS=%d", t.TempDir(), cores))...)
		if out, err := exec.Command(wrapper[0], append(wrapper[1:], "true")...).CombinedOutput(); err != nil {
			t.Skipf("SKIPPED: no mount namespace: %v: %s", err, out)
		}
		b := startWith(t, wrapper, t.TempDir(), 0)
		create(t, b, "t", 4, nil)
		value := make([]byte, 900_000)
		_, _ = rand.Read(value) // never fails
		var producers sync.WaitGroup
		for range 64 {
			client := b.Client(kgo.ProducerBatchCompression(kgo.NoCompression()))
			producers.Go(func() {
				for range effort.Pick(2, 4) {
					if err := client.ProduceSync(bounded(t), &kgo.Record{Topic: "t", Value: value}).FirstErr(); err != nil {
						t.Error(err)
					}
				}
			})
		}
		producers.Wait()
		if kib := brokertest.Status(t, b.Pid(), "RssAnon"); kib > 96<<10 {
			t.Errorf("with %d cores the node uses %d MiB", cores, kib>>10)
		}
		b.Stop()
	}
}
