package mutants

// stateFileBugs leave a wrong producer file or transaction index, which only a long further script
// would make the engine use. No written seed is meant for them.
var stateFileBugs = []bug{
	{"state files: a recovery keeps the producer files above the end of the log", "engine/recover.go",
		`o.producerFiles.dropOutside(0, end)`, `o.producerFiles.dropOutside(0, 1<<62)`, false},
	{"state files: the open of a log that looks cleanly closed keeps the producer files above its end", "engine/recover.go",
		`_, err = rc.dropProducerFilesAbove(o, end)`, `_, err = rc.dropProducerFilesAbove(o, 1<<62)`, false},
	{"state files: retention drops the producer files below the log start instead of the first segment", "engine/retain.go",
		`o.producerFiles.dropOutside(start, `, `o.producerFiles.dropOutside(l.offsets.logStart.Load(), `, false},
	{"state files: the abort of a transaction whose outcome is lost hides a second one", "engine/loss_transactions.go",
		`FirstOffset: u.FirstOffset, LastOffset: offset}`, `FirstOffset: u.FirstOffset, LastOffset: offset, LastStable: offset + 1}`, false},
}
