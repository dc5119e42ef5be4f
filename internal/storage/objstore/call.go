package objstore

import (
	"context"
	"fmt"
	"sync"

	"github.com/millrace/millrace/internal/vfs"
)

// A system call on a share that hangs cannot be interrupted. So a call of the directory store runs on
// a goroutine that its caller may leave behind. That goroutine must not use the caller's memory
// afterwards, so the bytes pass through a buffer of its own.

const (
	// maxCalls limits the calls that run at once, and so the threads that a hanging share can block.
	maxCalls   = 64
	chunkBytes = 256 << 10
)

var chunks = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// callSlots has an element for each call that runs.
type callSlots chan struct{}

// call is the file work for one method of a store.
type call struct {
	ctx       context.Context
	mu        sync.Mutex // held while the caller's memory is used
	abandoned bool       // the method has returned
}

// run does the work, and returns its error or that of the context.
func (slots callSlots) run(ctx context.Context, s Store, work func(*call) error) error {
	c := &call{ctx: ctx}
	if ctx.Done() == nil {
		return work(c)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	select {
	case slots <- struct{}{}:
		done := make(chan error, 1)
		go func() {
			done <- work(c)
			<-slots
		}()
		select {
		case err := <-done:
			Moved(ctx) // a list consists of many calls
			return err
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abandoned = true
	return &SilenceError{Subject: s.String(), Err: ctx.Err()}
}

// withMemory calls use, unless the caller has left.
func (c *call) withMemory(use func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.abandoned {
		return context.Canceled
	}
	use()
	Moved(c.ctx)
	return nil
}

// write writes the caller's bytes to a file.
func (c *call) write(f vfs.File, data []byte) error {
	chunk := chunks.Get().(*[chunkBytes]byte)
	defer chunks.Put(chunk)
	for at, n := 0, 0; at < len(data); at += n {
		if err := c.withMemory(func() { n = copy(chunk[:], data[at:]) }); err != nil {
			return err
		}
		if _, err := f.WriteAt(chunk[:n], int64(at)); err != nil {
			return err
		}
	}
	return nil
}

// read fills the caller's bytes from a file.
func (c *call) read(f vfs.File, data []byte) error {
	chunk := chunks.Get().(*[chunkBytes]byte)
	defer chunks.Put(chunk)
	for at := 0; at < len(data); at += chunkBytes {
		part := chunk[:min(chunkBytes, len(data)-at)]
		if n, err := f.ReadAt(part, int64(at)); n < len(part) {
			return fmt.Errorf("read %s: %w", f.Name(), err)
		}
		if err := c.withMemory(func() { copy(data[at:], part) }); err != nil {
			return err
		}
	}
	return nil
}
