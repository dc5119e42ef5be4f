package netio

import (
	"sync"
	"time"

	"github.com/panjf2000/gnet/v2/pkg/pool/goroutine"

	"github.com/millrace/millrace/internal/base/sleep"
)

// gnetPool manages the global pool of goroutines on which gnet takes a connection over. An open
// pool wakes the process twice a second, so it is closed while no connections arrive. It stays open
// in a program that does not own its process, because other code may use it there.
var gnetPool struct {
	sync.Mutex // guards goroutine.DefaultWorkerPool
	unused     *time.Timer
}

// gnetPoolLinger is the time after its last use at which the pool is closed.
const gnetPoolLinger = time.Second

// withGnetPool calls use while the pool is open. use must not block.
func withGnetPool(use func()) {
	if !sleep.Reserved() {
		use()
		return
	}
	gnetPool.Lock()
	defer gnetPool.Unlock()
	if goroutine.DefaultWorkerPool.IsClosed() {
		goroutine.DefaultWorkerPool = goroutine.Default()
	}
	use()
	if gnetPool.unused == nil {
		gnetPool.unused = time.AfterFunc(gnetPoolLinger, closeGnetPool)
	}
	gnetPool.unused.Reset(gnetPoolLinger)
}

// closeGnetPool closes the pool. Tasks that it has accepted still run.
func closeGnetPool() {
	gnetPool.Lock()
	defer gnetPool.Unlock()
	goroutine.DefaultWorkerPool.Release()
}
