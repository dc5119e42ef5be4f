package mutants

// damageBugs show only while a log is damaged, or after its repair. The model that wrote DamageTwin has
// chosen them, and has written no seed for them.
var damageBugs = []bug{
	{"damage: a repair keeps the provisional producers", "engine/damage_provisional.go",
		`return l.reopen(func() error { return nil })`, `return nil`, false},
	{"damage: a repair keeps the batches of an older copy", "engine/repair.go",
		`s = l.files.withoutOutdated(s, r.end)`, ``, false},
	{"damage: the segment before missing records is not checked", "engine/damage_provisional.go",
		`o.list.txns[i] = t.distrusted(base, o.list.nextBase(i))`, `o.list.txns[i].checkTo = 0`, false},
	{"damage: any batch confirms a time entry", "segment/time_check.go",
		`b != nil && b.MaxTimestamp() == timestamp &&`, `b != nil &&`, false},
	{"damage: any checksum matches the leader epochs", "engine/leader_epochs_check.go",
		`e.matchedSum = e.storedSum == sum`, `e.matchedSum = true`, false},
	{"damage: a repair takes pieces that are compacted differently", "engine/repair.go",
		`if g.mayLackRemovals || marks.RemovedTo > g.from || forgotten {`, `if forgotten {`, false},
	{"damage: an accepted loss commits the transaction", "engine/loss_transactions.go",
		`record.Marker{ProducerID: u.ProducerID,`, `record.Marker{Commit: true, ProducerID: u.ProducerID,`, false},
	{"damage: a read passes over missing records", "engine/damage.go",
		`case r.From <= offset:`, `case r.From < offset:`, false},
	{"damage: retention takes the age of a segment with missing records", "engine/damage_missing.go",
		`ml.in(v, i) != nil || v.segments[i].Size() == 0`, `v.segments[i].Size() == 0`, false},
	{"damage: a piece has a gap in place of a damaged batch", "engine/repair_piece.go",
		`(l.isDamage(s, s.Skipped.To <= v.active().Base()) || l.files.isMissing(skipped))`, `l.files.isMissing(skipped)`, false},
	{"damage: a lost beginning moves the start", "engine/damage_missing.go",
		`base := start`, `if pf.config.Load().Alone { l.offsets.logStart.Store(first); return nil, nil }; base := start`, false},
	{"damage: an acceptance leaves a gap before its fillers", "engine/loss_accept.go",
		`filler.Batches(batchcheck.Range{From: p.lost.From,`, `filler.Batches(batchcheck.Range{From: p.lost.From + 1,`, false},
	{"damage: a filler below the start gets the leader epoch 0", "engine/loss_accept.go",
		`epochs.Assign(before, offset)`, ``, false},
}
