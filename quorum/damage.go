package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/cluster/quorumfile"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/wire/record"
)

// A voter with damaged files puts its log and its ballot aside, and begins with an empty log under its
// old Raft id. That is the oldest possible copy of itself, so the recovery in restored.go keeps it from
// voting until that is safe. The file quorumfile.Refetch marks such a voter.

// refusal is the error of a start whose files are intact.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// isDamage reports whether the error of a start comes from the content of the files. A failed or full
// disk and a wrong owner are no damage, and the next start may succeed.
func isDamage(dir *engine.Dir, err error) bool {
	if _, refused := errors.AsType[refusal](err); refused || dir.Err() != nil {
		return false
	}
	if path, ok := errors.AsType[*fs.PathError](err); ok && !errors.Is(path, fs.ErrNotExist) {
		return false
	}
	others := []error{ErrKafka, engine.ErrDiskFull, vfs.ErrNoSpace, vfs.ErrNoTarget, engine.ErrClosed, engine.ErrTooManyOpen}
	return !slices.ContainsFunc(others, func(other error) bool { return errors.Is(err, other) })
}

// openOrRefetch opens a voter. If its files are damaged and Options.OnDamage agrees, it opens the voter
// with an empty log.
func openOrRefetch(o *Options, env environment) (*voter, error) {
	if err := takeOver(o, env); err != nil {
		return nil, fmt.Errorf("%s: %w", quorumfile.TakeOver, err)
	}
	v, err := openVoter(o, env)
	switch {
	case err == nil || !isDamage(o.Dir, err):
		return v, err
	case o.Transport == nil:
		return nil, fmt.Errorf("%w. A node that runs alone has no other copy of its metadata: put %s and %s back from a copy of the directory, "+
			"or use `millrace restore`. The partitions are unchanged, and `millrace log dump` reads them", err, partitionDir(o.Path), ballotName)
	case o.OnDamage == nil:
		return nil, err
	}
	if err := o.OnDamage(err); err != nil {
		return nil, err
	}
	if err := putAside(o, 0); err != nil {
		return nil, fmt.Errorf("put the damaged metadata log aside: %w", err)
	}
	return openVoter(o, env)
}

// putAside renames the log and the ballot, and begins an empty log at an offset. The log goes first,
// because a log without a ballot may pass for that of a single node.
func putAside(o *Options, offset int64) error {
	old := metadataLog(o.Dir)
	old.KeepFiles()
	if err := old.Remove(); err != nil {
		return err
	}
	if err := metadataLog(o.Dir).ResetTo(offset); err != nil {
		return err
	}
	return quorumfile.PutAside(o.FS, o.Path, ballotName)
}

// readRefetchMark notes whether this voter fetches its log again, and which voters the cluster had then.
func (v *voter) readRefetchMark() error {
	content, err := quorumfile.Read(v.o.FS, v.o.Path, quorumfile.Refetch)
	if content == nil || v.sole {
		return err
	}
	var source Introduction
	_ = json.Unmarshal(content, &source) // Without the members, the initial voters are the witnesses.
	v.refetches, v.presentVoters = true, confState(source.Nodes).Voters
	return nil
}

// majorityForgot reports whether most voters have lost their logs, as this one has. No other log need
// then have all committed entries, and an operator must choose one.
func (v *voter) majorityForgot() bool {
	if !v.refetches || v.remembered {
		return false
	}
	witnesses, empty := v.witnesses(), 1
	for _, id := range witnesses {
		if v.recovery.ends[id].index == 0 {
			empty++
		}
	}
	return 2*empty > len(witnesses)+1
}

// noteLastCommit stores the commit index at a stop. The next start then notices a log or a leader that
// lacks these entries.
func (v *voter) noteLastCommit() {
	b, commit := v.disk.ballot.ballot, min(v.applied, v.disk.flushed())
	if !v.sole && commit > b.commit && v.o.Dir.Err() == nil {
		_ = v.disk.ballot.vote(b.term, b.vote, commit) // The index is only a hint.
	}
}

// verifyLog checks each entry. A replay skips those before the snapshot, but a leader sends them.
func (d *disk) verifyLog() error {
	next := int64(d.first)
	for end := d.log.LogEnd(); next < end; {
		p, err := d.read(next, end, readStep)
		if err != nil {
			return err
		}
		for ; len(p) > 0; next++ {
			var b record.Batch
			if b, p, err = nextBatch(p, next); err != nil {
				return err
			}
			if err := d.checkPlace(b, next); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkPlace checks the offset and the term of an entry, which no checksum covers.
func (d *disk) checkPlace(b record.Batch, offset int64) error {
	term, err := d.termAt(offset)
	if err == nil && (b.BaseOffset() != offset || uint64(b.LeaderEpoch()) != term) {
		err = fmt.Errorf("the entry at offset %d of term %d claims offset %d and term %d", offset, term, b.BaseOffset(), b.LeaderEpoch())
	}
	return err
}
