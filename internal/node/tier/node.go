package tier

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/deadline"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/storage/objstore"
	stores "github.com/millrace/millrace/internal/storage/objstore/bucket"
)

// BucketOf returns the settings of the bucket in a configuration.
func BucketOf(c *config.Config) stores.Options {
	return stores.Options{
		URL:         c.String(config.Bucket),
		Endpoint:    c.String("millrace.bucket.endpoint"),
		Region:      c.String("millrace.bucket.region"),
		Credentials: c.String("millrace.bucket.credentials"),
		Checksum:    c.String("millrace.bucket.checksum"),
		Addressing:  c.String("millrace.bucket.addressing"),
		Encryption:  c.String("millrace.bucket.encryption"),
	}
}

// stopPatience limits the wait of Stop for jobs. Requests end at once, but a disk may hang.
const stopPatience = 5 * time.Second

// NewOnNode is New for a running node. It sets Open, Go, After, Sleep and Rand. Each job gets a
// goroutine, because the service limits its own jobs.
func NewOnNode(o Options) *Service {
	var jobs sync.WaitGroup
	var mu sync.Mutex
	stopped := false
	o.Open = func(ctx context.Context) (objstore.Store, error) { return stores.Open(ctx, BucketOf(o.Config)) }
	o.Go = func(job func()) {
		mu.Lock()
		defer mu.Unlock()
		if !stopped {
			jobs.Go(job)
		}
	}
	o.After = func(ms int64, job func()) { time.AfterFunc(deadline.Milliseconds(ms), func() { o.Go(job) }) }
	o.Sleep = func(ms int64) { time.Sleep(deadline.Milliseconds(ms)) }
	o.Rand = func() uint64 {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails (crypto/rand)
		return binary.BigEndian.Uint64(b[:])
	}
	s := New(o)
	s.wait = func() {
		mu.Lock()
		stopped = true
		mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), stopPatience)
		go func() {
			jobs.Wait()
			cancel()
		}()
		<-ctx.Done()
	}
	return s
}
