package segment

import (
	"fmt"
	"runtime/debug"

	"github.com/millrace/millrace/internal/vfs"
)

// errFault replaces a SIGBUS. The kernel could not read a page of a mapping, because the disk
// failed or another process made the file shorter.
type errFault struct{ addr uintptr }

func (e errFault) Error() string { return fmt.Sprintf("memory fault in a mapped file at %#x", e.addr) }

// catchFault turns a memory fault in a mapping into an error. Functions that touch a mapping defer
// it after debug.SetPanicOnFault(true); old is the result of that call.
func catchFault(old bool, err *error) {
	r := recover()
	debug.SetPanicOnFault(old)
	if r == nil {
		return
	}
	if f, ok := r.(interface{ Addr() uintptr }); ok {
		*err = errFault{f.Addr()}
		return
	}
	panic(r)
}

// explainFault replaces the fault of a store into an index by vfs.ErrNoSpace if the page can be
// read. The kernel has then refused only the store. It does so on a full disk if the block needs a
// copy.
func (f *files) explainFault(err *error) {
	if fault, ok := (*err).(errFault); ok && (f.offsets.CanRead(fault.addr) || f.times.CanRead(fault.addr)) {
		*err = fmt.Errorf("store into an index: %w", vfs.ErrNoSpace)
	}
}
