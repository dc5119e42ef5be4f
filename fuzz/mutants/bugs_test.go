package mutants

// bug is a fault that `make fuzz-mutants` plants in a decoder or in recovery.
//
// To add one, append a row to bugs:
//
//	name     what goes wrong, in a few words; `make fuzz-mutants BUG=regexp` selects by it
//	file     a Go file, from the top directory of the checkout
//	old      a text that occurs exactly once in that file
//	new      the text that takes its place; the file must still compile, with all imports and
//	         variables in use
//	crashes  true if the bug causes a panic or a hang, false if it only gives a wrong answer
//
// A bug must change what the broker does for some input. Choose it without reading the targets.
// `go test ./fuzz/mutants` checks that each old text still occurs once, and plants nothing.
type bug struct {
	name, file, old, new string
	crashes              bool
}

var bugs = []bug{
	{"a journal entry may have a negative partition", "engine/journal_format.go",
		`e.topic == "" || e.partition < 0 ||`, `e.topic == "" ||`, false},
	{"a transaction index is read behind its last whole entry", "index/txn.go",
		"len(b) >= TxnEntrySize; i, b", "len(b) > 0; i, b", true},
}
