package vfs

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Mem is a file system in memory that knows which data is durable. Sync makes the content of a file
// durable, and SyncDir the names in a directory. Nothing else does.
//
// After a power cut, each sector and each file size that was not durable may be old or new, in any
// combination. In some files whole blocks are old or new, so that large writes can survive, too. In
// a directory the last changes of names may be missing. They reach the disk in their order, as on
// every file system with a journal. Data written through a mapping, or to a file opened with
// Direct, follows the same rules as data of WriteAt.
//
// A sync that fails gives up its data, as the kernel does: the data stays readable, but no later
// sync writes it. The sync may have written any of the sectors before it failed. A write with Dsync
// is a write and then a sync of its sectors. So a hook that fails all operations from some point on
// can tear every write, as a power cut does.
type Mem struct {
	mu       sync.Mutex
	root     *memNode
	mount    memMount
	capacity int64 // 0: no limit
	inodes   int   // 0: no limit
	hook     func(op, name string) error
	locks    map[string]bool
}

const memSector = 512

// memMount is the result of Mount for a Mem.
type memMount uint64

type memNode struct {
	dir bool

	// The fields of a file.
	data    []byte // content, as long as the file; it must not move while mapped
	durable []byte
	// given has the bytes that a failed sync has given up. They count as written. nil means none.
	given   []byte
	torn    bool // the last sync has failed, and any sector of given may have reached the disk
	mapped  int
	changed span      // data and durable may differ there since the last sync
	zerosAt int       // data has only zeros from here on, unless stored is set
	stored  bool      // a mapping may have stored bytes anywhere
	written time.Time // set by SetModTime, because there is no clock

	// The fields of a directory.
	live    map[string]*memNode
	synced  map[string]*memNode
	pending []memOp // changes since the last SyncDir
}

// span is the range [from, to) of a file.
type span struct{ from, to int }

func (s *span) add(from, to int) {
	if s.from == s.to {
		*s = span{from, to}
		return
	}
	*s = span{min(s.from, from), max(s.to, to)}
}

// memOp is a change of a directory. The name gets node, or disappears if node is nil. After a
// rename, old is the previous name.
type memOp struct {
	name, old string
	node      *memNode
}

func (op memOp) apply(entries map[string]*memNode) {
	if op.old != "" {
		delete(entries, op.old)
	}
	if op.node == nil {
		delete(entries, op.name)
	} else {
		entries[op.name] = op.node
	}
}

func newMemDir() *memNode {
	return &memNode{dir: true, live: map[string]*memNode{}, synced: map[string]*memNode{}}
}

// NewMem returns an empty file system.
func NewMem() *Mem { return &Mem{root: newMemDir(), mount: 1, locks: map[string]bool{}} }

// SetCapacity limits the bytes of all files together. A file that grows beyond it fails with
// ErrNoSpace. 0 means no limit.
func (m *Mem) SetCapacity(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = bytes
}

// SetInodes limits the number of files and directories. The creation of another one fails with
// ErrNoSpace. 0 means no limit.
func (m *Mem) SetInodes(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inodes = n
}

// SetMount sets the result of Mount. It is 1 at first. CrashClone keeps it, because the number of a
// mount may repeat after a restart.
func (m *Mem) SetMount(mount uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mount = memMount(mount)
}

// SetHook installs a function that is called before each operation and can make it fail. With a
// Short error, a write fails after a part of its bytes. op is one of open, direct, mkdir, remove,
// rename, readdir, stat, syncdir, syncfs, read, write, truncate, sync, allocate and map. The op
// direct follows open if the flag Direct is set, and dsync follows write if Dsync is set. The
// function must not call the Mem. While it waits, all operations wait, as on a slow disk.
func (m *Mem) SetHook(hook func(op, name string) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

// Short is returned by a hook to make a write fail after the given number of bytes.
type Short struct {
	Written int
	Err     error
}

func (s *Short) Error() string { return s.Err.Error() }
func (s *Short) Unwrap() error { return s.Err }

// CrashClone returns the state that a power cut would leave at this moment. All durable data is
// there. Each sector, file size and series of names that is not durable is there with the given
// probability. 100 percent corresponds to a killed process: everything is there, but what was not
// durable still is not.
func (m *Mem) CrashClone(r *rand.Rand, unsyncedPercent int) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	clones := map[*memNode]*memNode{}
	c := NewMem()
	c.capacity = m.capacity
	c.inodes = m.inodes
	c.mount = m.mount
	if unsyncedPercent >= 100 {
		c.root = m.root.copy(clones)
	} else {
		c.root = m.root.crash(func() bool { return r.IntN(100) < unsyncedPercent }, clones)
	}
	return c
}

// copy copies a node, with its durable data separate from the rest.
func (n *memNode) copy(clones map[*memNode]*memNode) *memNode {
	if c := clones[n]; c != nil || n == nil {
		return c
	}
	c := &memNode{dir: n.dir, durable: slices.Clone(n.durable), given: slices.Clone(n.given), torn: n.torn,
		written: n.written, changed: n.changed, zerosAt: n.zerosAt, stored: n.stored}
	clones[n] = c
	if !n.dir {
		c.data = make([]byte, len(n.data))
		copyUnseen(c.data, n.data)
		return c
	}
	c.live, c.synced = make(map[string]*memNode, len(n.live)), make(map[string]*memNode, len(n.synced))
	for name, child := range n.live {
		c.live[name] = child.copy(clones)
	}
	for name, child := range n.synced {
		c.synced[name] = child.copy(clones)
	}
	for _, op := range n.pending {
		op.node = op.node.copy(clones)
		c.pending = append(c.pending, op)
	}
	return c
}

func (n *memNode) crash(keep func() bool, clones map[*memNode]*memNode) *memNode {
	if c := clones[n]; c != nil {
		return c
	}
	if !n.dir {
		c := &memNode{data: n.crashData(keep), written: n.written}
		c.durable, c.zerosAt = slices.Clone(c.data), len(c.data)
		clones[n] = c
		return c
	}
	c := newMemDir()
	clones[n] = c
	entries := maps.Clone(n.synced)
	for _, op := range n.pending {
		if !keep() {
			break
		}
		op.apply(entries)
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		c.live[name] = entries[name].crash(keep, clones)
	}
	c.synced = maps.Clone(c.live)
	return c
}

// crashData reads live bytes while an appender may write them through a mapping, as a disk
// controller would.
//
//go:norace
func (n *memNode) crashData(keep func() bool) []byte {
	live, size := n.data, len(n.durable)
	if len(live) != size && keep() {
		size = len(live)
	}
	out := make([]byte, size)
	copyUnseen(out, n.durable)
	unit := memSector // bytes that survive or are lost together
	if keep() {
		unit = Block
	}
	decided, kept := -1, false
	for at := 0; at < size && at < len(live); at += memSector {
		end := min(at+memSector, size, len(live))
		if sameUnseen(out[at:end], live[at:end]) || (!n.torn && end <= len(n.given) && sameUnseen(n.given[at:end], live[at:end])) {
			continue
		}
		if decided != at/unit {
			decided, kept = at/unit, keep()
		}
		if kept {
			copyUnseen(out[at:end], live[at:end])
		}
	}
	return out
}

//go:norace
func syncData(durable, live []byte) []byte {
	if cap(durable) < len(live) {
		durable = make([]byte, len(live), max(len(live), 2*cap(durable)))
	}
	durable = durable[:len(live)]
	copyUnseen(durable, live)
	return durable
}

// sync makes the written data durable, except data that a failed sync has given up.
func (n *memNode) sync() {
	changed := n.changed
	n.changed, n.torn = span{}, false
	if n.given == nil && !n.stored && len(n.data) <= cap(n.durable) {
		// Small appends to a large log must not copy the whole log each time.
		n.durable = n.durable[:len(n.data)]
		if changed.to = min(changed.to, len(n.data)); changed.from < changed.to {
			copy(n.durable[changed.from:changed.to], n.data[changed.from:])
		}
		return
	}
	was := n.durable
	if n.given != nil {
		was = slices.Clone(n.durable)
	}
	n.durable = syncData(n.durable, n.data)
	for at := 0; at < len(n.given) && at < len(n.durable); at += memSector {
		end := min(at+memSector, len(n.given), len(n.durable))
		if bytes.Equal(n.durable[at:end], n.given[at:end]) {
			clear(n.durable[at:end])
			if at < len(was) {
				copy(n.durable[at:end], was[at:])
			}
		}
	}
}

// syncWritten makes the sectors of one write durable, and the file at least as long as the write.
func (n *memNode) syncWritten(from, to int) {
	from, to = from-from%memSector, min((to+memSector-1)/memSector*memSector, len(n.data))
	if len(n.durable) < to {
		n.durable = append(n.durable, make([]byte, to-len(n.durable))...)
	}
	copyUnseen(n.durable[from:to], n.data[from:to])
}

// GiveUp does what the kernel does after an error of the disk. All data that is written but not
// synced stays readable and counts as clean, but never gets to the disk.
func (m *Mem) GiveUp() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.giveUp()
}

// failSync gives up the data of a file whose sync has failed.
func (n *memNode) failSync() {
	n.giveUp()
	n.torn = true
}

func (n *memNode) giveUp() {
	if !n.dir && !(len(n.data) == len(n.durable) && sameUnseen(n.data, n.durable)) {
		n.given = make([]byte, len(n.data))
		copyUnseen(n.given, n.data)
	}
	for _, c := range n.live {
		c.giveUp()
	}
}

// elements returns the elements of a path.
func elements(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if strings.Contains(name, "..") {
			name = filepath.Clean(name)
		}
		for rest := name; rest != ""; {
			var elem string
			elem, rest, _ = strings.Cut(rest, "/")
			if elem != "" && elem != "." && !yield(elem) {
				return
			}
		}
	}
}

func (m *Mem) ask(op, name string) error {
	if m.hook != nil {
		if err := m.hook(op, name); err != nil {
			return refusal(&os.PathError{Op: op, Path: name, Err: err})
		}
	}
	return nil
}

// find returns the node of a name, its directory and the last element of the name. The nodes are
// nil if they do not exist.
func (m *Mem) find(name string) (n, parent *memNode, last string) {
	n = m.root
	for elem := range elements(name) {
		if n == nil || !n.dir {
			return nil, nil, ""
		}
		parent, last = n, elem
		n = n.live[elem]
	}
	return n, parent, last
}

func (n *memNode) change(op memOp) {
	op.apply(n.live)
	n.pending = append(n.pending, op)
}

func (m *Mem) used() int64 {
	var sum func(n *memNode) int64
	sum = func(n *memNode) int64 {
		total := int64(len(n.data))
		for _, c := range n.live {
			total += sum(c)
		}
		return total
	}
	return sum(m.root)
}

// lacksInode reports whether the limit of SetInodes is reached.
func (m *Mem) lacksInode() bool {
	var count func(n *memNode) int
	count = func(n *memNode) int {
		total := 1
		for _, c := range n.live {
			total += count(c)
		}
		return total
	}
	return m.inodes > 0 && count(m.root) >= m.inodes
}

func (m *Mem) OpenFile(name string, flag int, perm os.FileMode) (File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("open", name); err != nil {
		return nil, err
	}
	if flag&Direct != 0 {
		if err := m.ask("direct", name); err != nil {
			return nil, err
		}
	}
	n, parent, last := m.find(name)
	switch {
	case n == nil && (flag&os.O_CREATE == 0 || parent == nil):
		return nil, &os.PathError{Op: "open", Path: name, Err: os.ErrNotExist}
	case n != nil && n.dir:
		return nil, &os.PathError{Op: "open", Path: name, Err: syscall.EISDIR}
	case n != nil && flag&(os.O_CREATE|os.O_EXCL) == os.O_CREATE|os.O_EXCL:
		return nil, &os.PathError{Op: "open", Path: name, Err: os.ErrExist}
	case n == nil && m.lacksInode():
		return nil, &os.PathError{Op: "open", Path: name, Err: ErrNoSpace}
	case n == nil:
		n = &memNode{}
		parent.change(memOp{name: last, node: n})
	case flag&os.O_TRUNC != 0:
		if err := m.resize(n, name, 0); err != nil {
			return nil, err
		}
	}
	return &memFile{m: m, n: n, name: name, write: flag&(os.O_RDWR|os.O_WRONLY) != 0, direct: flag&Direct != 0, dsync: flag&Dsync == Dsync}, nil
}

func (m *Mem) MkdirAll(name string, perm os.FileMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("mkdir", name); err != nil {
		return err
	}
	n := m.root
	for elem := range elements(name) {
		c := n.live[elem]
		if c == nil {
			if m.lacksInode() {
				return &os.PathError{Op: "mkdir", Path: name, Err: ErrNoSpace}
			}
			c = newMemDir()
			n.change(memOp{name: elem, node: c})
		}
		if !c.dir {
			return &os.PathError{Op: "mkdir", Path: name, Err: syscall.ENOTDIR}
		}
		n = c
	}
	return nil
}

func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("remove", name); err != nil {
		return err
	}
	n, parent, last := m.find(name)
	if n == nil || parent == nil {
		return &os.PathError{Op: "remove", Path: name, Err: os.ErrNotExist}
	}
	if n.dir && len(n.live) > 0 {
		return &os.PathError{Op: "remove", Path: name, Err: syscall.ENOTEMPTY}
	}
	parent.change(memOp{name: last})
	return nil
}

func (m *Mem) RemoveAll(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("remove", name); err != nil {
		return err
	}
	n, parent, last := m.find(name)
	if n == nil || parent == nil {
		return nil
	}
	parent.change(memOp{name: last})
	return nil
}

func (m *Mem) Rename(oldName, newName string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("rename", oldName); err != nil {
		return err
	}
	n, parent, last := m.find(oldName)
	old, newParent, newLast := m.find(newName)
	switch {
	case n == nil || parent == nil || newParent == nil:
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: os.ErrNotExist}
	case old != nil && old.dir && len(old.live) > 0:
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: syscall.ENOTEMPTY}
	case parent == newParent && last == newLast:
	case parent == newParent:
		parent.change(memOp{name: newLast, old: last, node: n})
	default:
		newParent.change(memOp{name: newLast, node: n})
		parent.change(memOp{name: last})
	}
	return nil
}

func (m *Mem) Link(oldName, newName string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("link", newName); err != nil {
		return err
	}
	n, _, _ := m.find(oldName)
	old, parent, last := m.find(newName)
	switch {
	case n == nil || n.dir || parent == nil:
		return &os.LinkError{Op: "link", Old: oldName, New: newName, Err: os.ErrNotExist}
	case old != nil:
		return &os.LinkError{Op: "link", Old: oldName, New: newName, Err: os.ErrExist}
	}
	parent.change(memOp{name: last, node: n})
	return nil
}

// IsCached is always true, because Mem keeps all names in memory.
func (m *Mem) IsCached(string) bool { return true }

// ReadDirNoFollow is ReadDir, because Mem has no symbolic links.
func (m *Mem) ReadDirNoFollow(name string) ([]os.DirEntry, error) { return m.ReadDir(name) }

func (m *Mem) ReadDir(name string) ([]os.DirEntry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("readdir", name); err != nil {
		return nil, err
	}
	n, _, _ := m.find(name)
	if n == nil || !n.dir {
		return nil, &os.PathError{Op: "readdir", Path: name, Err: os.ErrNotExist}
	}
	var out []os.DirEntry
	for _, elem := range slices.Sorted(maps.Keys(n.live)) {
		out = append(out, fs.FileInfoToDirEntry(n.live[elem].info(elem)))
	}
	return out, nil
}

func (m *Mem) Stat(name string) (os.FileInfo, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("stat", name); err != nil {
		return nil, err
	}
	n, _, last := m.find(name)
	if n == nil {
		return nil, &os.PathError{Op: "stat", Path: name, Err: os.ErrNotExist}
	}
	info := n.info(last)
	info.mount = m.mount
	return info, nil
}

// SetModTime does not call the hook.
func (m *Mem) SetModTime(name string, t time.Time) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, _, _ := m.find(name)
	if n == nil {
		return &os.PathError{Op: "chtimes", Path: name, Err: os.ErrNotExist}
	}
	n.written = t
	return nil
}

func (m *Mem) SyncDir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("syncdir", name); err != nil {
		return syncError(err)
	}
	n, _, _ := m.find(name)
	if n == nil || !n.dir {
		return &os.PathError{Op: "syncdir", Path: name, Err: os.ErrNotExist}
	}
	n.syncNames()
	return nil
}

func (n *memNode) syncNames() {
	for _, op := range n.pending {
		op.apply(n.synced)
	}
	n.pending = nil
}

// SyncFS calls the hook with op syncfs.
func (m *Mem) SyncFS(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.ask("syncfs", name); err != nil {
		return syncError(err)
	}
	m.root.syncAll()
	return nil
}

func (n *memNode) syncAll() {
	if !n.dir {
		n.sync()
		return
	}
	n.syncNames()
	for _, c := range n.live {
		c.syncAll()
	}
}

func (m *Mem) TotalBytes(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return cmp.Or(m.capacity, 1<<40), nil
}

func (m *Mem) FreeBytes(string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.capacity == 0 {
		return 1 << 40, nil
	}
	return max(0, m.capacity-m.used()), nil
}

// Lock holds a lock within this Mem only. A crash clone has no locks, like a machine that restarts.
func (m *Mem) Lock(name string) (io.Closer, error) {
	f, err := m.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	_ = f.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	key := strings.Join(slices.Collect(elements(name)), "/")
	if m.locks[key] {
		return nil, &os.PathError{Op: "lock", Path: name, Err: ErrLocked}
	}
	m.locks[key] = true
	return memLock(func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.locks, key)
	}), nil
}

type memLock func()

func (l memLock) Close() error { l(); return nil }

// resize changes the size of a file. The caller holds mu.
func (m *Mem) resize(n *memNode, name string, size int64) error {
	old := int64(len(n.data))
	switch {
	case size <= old:
		// Allocated space is large, and most of it was never written.
		end := n.zerosAt
		if n.stored {
			end = len(n.data)
		}
		clear(n.data[size:max(int(size), end)])
		n.zerosAt = min(n.zerosAt, int(size))
		n.data = n.data[:size]
		return nil
	case m.capacity > 0 && m.used()+size-old > m.capacity:
		return &os.PathError{Op: "grow", Path: name, Err: ErrNoSpace}
	case size <= int64(cap(n.data)):
		n.data = n.data[:size]
		n.changed.add(int(old), int(size))
		return nil
	case n.mapped > 0:
		return &os.PathError{Op: "grow", Path: name, Err: fmt.Errorf("vfs: to %d bytes while %d are mapped", size, cap(n.data))}
	}
	grown := make([]byte, size, max(size, 2*old, 4096))
	copy(grown, n.data)
	n.data = grown
	n.changed.add(int(old), int(size))
	return nil
}

func (n *memNode) info(name string) memInfo {
	return memInfo{name: name, size: int64(len(n.data)), dir: n.dir, written: n.written}
}

type memInfo struct {
	name string
	size int64
	dir  bool

	written time.Time
	mount   memMount
}

func (i memInfo) Name() string       { return i.name }
func (i memInfo) Size() int64        { return i.size }
func (i memInfo) ModTime() time.Time { return i.written }
func (i memInfo) IsDir() bool        { return i.dir }
func (i memInfo) Sys() any           { return i.mount }
func (i memInfo) Mode() os.FileMode {
	if i.dir {
		return os.ModeDir | 0o755
	}
	return 0o644
}
