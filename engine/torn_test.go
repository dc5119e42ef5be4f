package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/segment"
)

// tail is a log whose last batches were not flushed before a power failure.
type tail struct {
	left   *vfs.Mem
	head   *vfs.Mem // the same disk as left, but the file has only its flushed part
	config Config
	h      *history
	ends   []int64 // end positions of the batches in the file
	bytes  []byte  // contents of the file
	synced int64   // size of the flushed part
	first  int     // index of the first batch after that part
}

const tornLog = "/data/t-0/00000000000000000000.log"

func newTail(t *testing.T, size int64) *tail {
	t.Helper()
	w := memWorld(t).open()
	r := rand.New(rand.NewPCG(8, 9))
	c := &tail{config: Config{IndexInterval: 1000, SegmentBytes: 4 << 20, Durable: true}, h: &history{next: map[int64]int32{}}}
	l := w.d.Log("t", testID, 0, c.config)
	add := func() {
		b := c.h.someBatch(r, w.now)
		if size > 64<<10 && r.IntN(4) == 0 {
			b = batch(1, 1000+r.IntN(20_000), w.now) // some batches have pages of their own
		}
		w.mustAppend(l, b, int32(1+len(c.ends)/10))
		c.h.batches, c.ends = append(c.h.batches, b), append(c.ends, l.Size())
		c.h.recount()
	}
	for range 30 {
		add()
	}
	c.h.promised = w.flush(l)
	c.synced = l.Size()
	c.first = len(c.ends)
	for l.Size() < c.synced+size {
		add()
	}
	w.jobs = nil
	c.left = w.mem().CrashClone(r, 100)
	var err error
	if c.bytes, err = readFile(c.left, tornLog); err != nil {
		t.Fatal(err)
	}
	c.bytes = c.bytes[:l.Size()]
	c.head = c.left.CrashClone(nil, 100)
	f, err := c.head.OpenFile(tornLog, 2, 0)
	must(t, err)
	must(t, errors.Join(f.Truncate(c.synced), f.Sync(), f.Close()))
	return c
}

// recover replaces the contents of the file. It expects exactly the batches before the first
// changed byte.
func (c *tail) recover(t *testing.T, b []byte) error {
	same := 0
	if bytes.HasPrefix(c.bytes, b) {
		same = len(b) // the most frequent case, and a fast one
	}
	for same < len(b) && same < len(c.bytes) && b[same] == c.bytes[same] {
		same++
	}
	want := 0
	for want < len(c.ends) && c.ends[want] <= int64(same) {
		want++
	}
	w := newWorld(t, c.head.CrashClone(nil, 100), "/data")
	w.boot = "boot-2"
	f, err := w.fs.OpenFile(tornLog, 2, 0)
	if err == nil {
		err = f.Truncate(int64(len(b)))
	}
	if err == nil {
		from := min(c.synced, int64(same))
		_, err = f.WriteAt(b[from:], from)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if w.d, err = OpenDir(w.options()); err != nil {
		return err
	}
	l := w.d.Log("t", testID, 0, c.config)
	if err := w.ready(l); err != nil {
		return err
	}
	if end, next := l.LogEnd(), c.h.batches[want-1].NextOffset(); end != next {
		return fmt.Errorf("the log ends at offset %d, the valid batches at %d", end, next)
	}
	return w.d.Close(false)
}

// The file ends at any byte behind the flushed part. Exactly the whole batches stay.
func TestTornTailOfALog(t *testing.T) {
	skipIfShort(t)
	c := newTail(t, cmp.Or(*crashTail, effort.Pick[int64](1200, 4<<10)))
	cuts := len(c.bytes) - int(c.synced) + 1
	forCases(t, cuts, func(i int) error {
		size := int(c.synced) + i
		if err := c.recover(t, c.bytes[:size]); err != nil {
			return fmt.Errorf("cut at %d: %w", size, err)
		}
		return nil
	})
	t.Logf("%d recoveries", cuts)
}

// Any of the last eight pages may not have reached the disk. It then contains zeros, its contents
// from when it was half full, or random bytes.
func TestTornPagesOfALog(t *testing.T) {
	skipIfShort(t)
	const page = 4096
	c := newTail(t, 12*page)
	r := rand.New(rand.NewPCG(3, 4))
	last := (len(c.bytes) - 1) / page
	for subset := range 1 << 8 {
		for _, instead := range []string{"zeros", "older", "random"} {
			b := bytes.Clone(c.bytes)
			for i := range 8 {
				p := b[(last-i)*page : min((last-i+1)*page, len(b))]
				switch {
				case subset&(1<<i) == 0:
				case instead == "zeros":
					clear(p)
				case instead == "older":
					clear(p[len(p)/2:])
				default:
					for j := range p {
						p[j] = byte(r.Uint32())
					}
				}
			}
			if err := c.recover(t, b); err != nil {
				t.Fatalf("pages %08b are %s: %v", subset, instead, err)
			}
		}
	}
}

// One bit is flipped in the last batches or in any other file, after a clean stop, a kill and a
// power failure. A start may fail with a reason, but the log never returns other records than those
// that were appended.
func TestFlippedBits(t *testing.T) {
	skipIfShort(t)
	oneIn := cmp.Or(*crashBits, 29)
	c := newTail(t, 2000)
	clean := newWorld(t, c.left.CrashClone(nil, 100), "/data")
	clean.open()
	l := clean.d.Log("t", testID, 0, c.config)
	if err := clean.ready(l); err != nil {
		t.Fatal(err)
	}
	clean.close()
	r := rand.New(rand.NewPCG(5, 6))
	runs, refused := 0, map[string]int{}
	for _, how := range []string{"clean stop", "kill", "power cut"} {
		left := c.left
		if how == "clean stop" {
			left = clean.mem()
		}
		for _, name := range filesOf(t, left, "/data") {
			if (strings.HasSuffix(name, epochsName) && how != "power cut") || strings.HasSuffix(name, txnIndexSuffix) {
				// These files have no checksum, so possible values are accepted unless the batches
				// contradict them.
				continue
			}
			if name == tornLog && how == "clean stop" {
				// A start does not read synced batches again; readers and the scrubber verify their
				// checksums.
				continue
			}
			content, err := readFile(left, name)
			if err != nil {
				t.Fatal(err)
			}
			content = bytes.TrimRight(content, "\x00")
			from := 0
			if name == tornLog {
				from = int(c.ends[len(c.ends)-5])
			}
			for bit := 8 * from; bit < 8*len(content); bit++ {
				if r.IntN(oneIn) != 0 || (name == tornLog && c.outsideChecksum(int64(bit/8))) {
					continue
				}
				runs++
				bad := left.CrashClone(nil, 100)
				f, err := bad.OpenFile(name, 2, 0)
				if err == nil {
					_, err = f.WriteAt([]byte{content[bit/8] ^ 1<<(bit%8)}, int64(bit/8))
				}
				if err = errors.Join(err, f.Close()); err != nil {
					t.Fatal(err)
				}
				h := *c.h
				h.oneBatch = strings.HasSuffix(name, producersSuffix)
				err = c.serves(t, bad, how, name == tornLog, &h)
				if errors.Is(err, errRefused) {
					refused[name[strings.LastIndexByte(name, '/')+1:]+" after a "+how]++
				} else if err != nil {
					t.Errorf("%s, bit %d of byte %d of %s: %v", how, bit%8, bit/8, name, err)
				}
			}
		}
	}
	t.Logf("%d bits flipped; starts refused: %v", runs, refused)
}

var errRefused = errors.New("refused")

func (c *tail) serves(t *testing.T, left *vfs.Mem, how string, inLog bool, h *history) error {
	w := newWorld(t, left, "/data")
	if how == "power cut" {
		w.boot = "boot-2"
	}
	d, err := OpenDir(w.options())
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	w.d = d
	l := d.Log("t", testID, 0, c.config)
	if err := w.ready(l); err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	err = h.check(w, l, how != "power cut" && !inLog)
	if damage := (*segment.CorruptError)(nil); errors.As(err, &damage) {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	return err
}

// outsideChecksum reports whether a position is in the leader epoch of a batch, which its checksum
// does not cover.
func (c *tail) outsideChecksum(position int64) bool {
	i := 0
	for c.ends[i] <= position {
		i++
	}
	at := position - c.ends[i-1]
	return at >= 12 && at < 16
}

func filesOf(t *testing.T, m *vfs.Mem, dir string) (names []string) {
	t.Helper()
	entries, err := m.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, filesOf(t, m, dir+"/"+e.Name())...)
		} else {
			names = append(names, dir+"/"+e.Name())
		}
	}
	return names
}
