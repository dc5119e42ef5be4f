package model

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/storage/journal"
	"github.com/millrace/millrace/internal/storage/logtable"
	"github.com/millrace/millrace/internal/vfs"
)

// This file has the crashes of JournalCommits, and the checks of the starts that follow them.

// fork returns the process that would follow a crash now. It is not started yet.
func (c *committer) fork(how ending) *committer {
	c.observe()
	disk, err := crash(c.disk, how, c.random)
	c.must(err)
	for _, w := range c.writes {
		c.must(w.queue.Tear(disk, c.random))
	}
	next := &committer{history: c.history, disk: disk, logs: c.logs, boot: c.boot, now: c.now, past: ", after " + endingNames[how]}
	if how != killed {
		next.boot++
	}
	for i := range next.logs {
		l := &next.logs[i]
		l.log, l.batches = nil, slices.Clone(l.batches)
		l.isChanging = false
	}
	return next
}

func (c *committer) restart(how ending) *committer {
	next := c.fork(how)
	c.abandon()
	next.start()
	for i := 0; i < len(next.logs) && !c.has(opensLate); i++ {
		next.open(&next.logs[i])
	}
	return next
}

// probe checks what a start would find after a crash now.
func (c *committer) probe(how ending) {
	next := c.fork(how)
	next.start()
	for i := range next.logs {
		next.open(&next.logs[i])
	}
	next.abandon()
}

// open recovers a log at its first use since the start, and checks it.
func (c *committer) open(l *commitLog) *engine.Log {
	if l.log == nil {
		log, hasAlarm := c.recover(l)
		if c.hasFailed && (c.dir.Err() != nil || log.Ready() != nil) { // the next start checks it
			l.log, l.isChanging = log, true
			return log
		}
		if hasAlarm {
			c.failf("log %d raises an alarm without damage: %v", l.number, engine.Losses(log))
		}
		c.check(l, log)
		l.log, l.batches = log, l.batches[:log.LogEnd()]
	}
	return l.log
}

func (c *committer) recover(l *commitLog) (log *engine.Log, hasAlarm bool) {
	log = c.dir.Log("t", l.id, l.number, l.config)
	err := c.retry(func() error { _, err := log.Producers(); return err })
	if !log.Failed() {
		c.must(err)
	}
	_, hasLostEnd := log.LostEnd()
	return log, c.dir.JournalWasDamaged() || log.Failed() || log.Damaged() || hasLostEnd || log.LoweredFrom() > 0 || len(engine.Losses(log)) > 0
}

func (c *committer) check(l *commitLog, log *engine.Log) {
	end := log.LogEnd()
	if log.LogStart() != 0 || end < l.durable || end > l.end() {
		c.failf("log %d has the offsets %d to %d, but %d batches were acknowledged and %d exist", l.number, log.LogStart(), end, l.durable, l.end())
	}
	for offset, want := range l.batches[:end] {
		got := make([]byte, len(want))
		c.must(c.retry(func() error {
			s, err := log.Read(int64(offset), int64(offset+1), 1<<20, true, true)
			if err != nil {
				return err
			}
			defer s.Release()
			_, err = s.ReadAt(got, 0)
			return err
		}))
		if !bytes.Equal(got, want) {
			c.failf("log %d has another batch at offset %d than was appended there last", l.number, offset)
		}
	}
}

// probeDamage cuts the power, and damages the journal. A log without an alarm must then reach its
// stored high watermark. It must be whole if a later write calls the damaged one durable, whereas
// damage of the last writes looks like the power cut itself.
func (c *committer) probeDamage(argument byte) {
	next := c.fork(ending(1 + argument>>7*4)) // nothingUnsynced or onlyTable
	isProven := next.damage(journal.Dir{FS: next.disk, Path: c.dir.Path(), ID: c.dir.ID()}, argument&3, int(argument>>2&31))
	table, err := vfs.ReadFile(next.disk, path.Join(c.dir.Path(), tableName), 1<<20)
	next.must(err)
	_, slots, _, _ := logtable.Parse(table)
	next.start()
	for i := range next.logs {
		l := &next.logs[i]
		log, hasAlarm := next.recover(l)
		slot := slots[logtable.KeyOf(fmt.Sprint("t-", i))]
		switch {
		case hasAlarm:
		case isProven:
			next.check(l, log)
		case slot.ID == l.id && l.config.Durable && log.LogEnd() < min(slot.HighWatermark, l.durable):
			next.failf("log %d ends at %d without an alarm, but the table has the high watermark %d", i, log.LogEnd(), slot.HighWatermark)
		}
	}
	next.abandon()
}

// damage flips a bit of the write with the nth entry (kind 0) or zeroes its first block (1), or
// zeroes its file (2) or removes that with its marker (3). It reports whether a later write shows it.
func (c *committer) damage(dir journal.Dir, kind byte, n int) (isProven bool) {
	entries, err := c.disk.ReadDir(dir.Path)
	c.must(err)
	listing, err := dir.List(entries)
	c.must(err)
	var files []string
	var found []journal.FoundEntry
	var last uint64
	for _, name := range listing.Files {
		run, err := dir.ReadFile(name)
		c.must(err)
		last = max(last, run.Last)
		files = append(files, slices.Repeat([]string{name}, len(run.Entries))...)
		found = append(found, run.Entries...)
	}
	if len(found) == 0 {
		return true
	}
	e, name := found[n%len(found)], path.Join(dir.Path, files[n%len(found)])
	c.past += fmt.Sprintf(" and damage %d of write %d of %d in %s", kind, e.Sequence, last, name)
	content, err := vfs.ReadFile(c.disk, name, 1<<20)
	c.must(err)
	switch block := (e.At - 1) / vfs.Block * vfs.Block; kind {
	case 0:
		content[block+c.random.Int64N(e.At-block)] ^= 1 << c.random.IntN(8)
	case 1:
		clear(content[block : block+vfs.Block])
	case 2:
		clear(content)
	case 3:
		_ = c.disk.Remove(path.Join(dir.Path, journal.MarkerPrefix+name[len(name)-16:])) // a crash may have left none
		c.must(c.disk.Remove(name))
		return false
	}
	f, err := c.disk.OpenFile(name, os.O_RDWR, 0)
	c.must(err)
	_, err = f.WriteAt(content, 0)
	c.must(errors.Join(err, f.Close()))
	// The successor of a write may have begun beside it. Each start skips to a multiple of 1<<32.
	return kind < 2 && e.Sequence+2 <= last && e.Sequence>>32 == last>>32
}
