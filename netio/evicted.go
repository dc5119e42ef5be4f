package netio

// A response may wait long for a slow client. Its slices hold no memory meanwhile: their buffers
// are used again, and their pages may be evicted. So a connection that has waited checks each part
// of a slice before it sends it, and a goroutine reads the parts that are gone.

// loadStep is the number of bytes of a slice that are checked or read together.
const loadStep = 1 << 20

// maxLoads limits the reads of a server that run at the same time. Each holds a thread while it
// waits for the disk, and Go ends a process that has 10,000 threads.
const maxLoads = 32

// evicted reports whether sending a slice from position off on would wait for the disk.
func (c *Conn) evicted(in *insert, off int) bool {
	if c.out.waits == 0 || (off < in.loaded && in.loadedAt == c.out.waits) {
		return false
	}
	n := min(in.slice.Length-off, loadStep)
	if !in.slice.Part(off, n).Resident() {
		return true
	}
	in.loaded, in.loadedAt = off+n, c.out.waits
	return false
}

// load reads a part of a slice from the disk. The connection sends nothing until it is done. The
// part then counts as loaded in any case, so the send makes progress or finds the error.
func (c *Conn) load(in *insert, off int) {
	part := in.slice.Part(off, min(in.slice.Length-off, loadStep))
	part.Pin.TryRetain() // the Reply holds the pin, so this succeeds
	in.loaded, in.loadedAt = off+part.Length, c.out.waits
	c.out.loading = true
	loads := c.loop.server.loads
	go func() {
		loads <- struct{}{}
		_ = part.Warm()
		<-loads
		part.Release()
		c.Post(func() {
			c.out.loading = false
			c.flush()
		})
	}()
}
