package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/millrace/millrace/wire"
)

// Loss is a range of offsets whose records a log has lost. To is exclusive, or -1 if it is unknown
// whether records followed From.
type Loss struct{ From, To int64 }

// lossesName is the file in a log directory with the losses of logs without other replicas. Such a
// log goes on after a loss, so only this file remembers it until an operator accepts it.
const lossesName = "millrace-losses"

// maxLosses limits the entries of a log. The last one takes in further losses.
const maxLosses = 16

type lossKey struct {
	dirName string
	id      wire.UUID
}

// lossFile has the losses of a log directory.
type lossFile struct {
	writing sync.Mutex // held while the file is written, after all locks of a log but Log.mu
	mu      sync.Mutex // a leaf
	losses  map[lossKey][]Loss
	starts  map[lossKey]int64 // see IsLostStart
	unsaved bool
	// removed has the records of partition directories that were removed. Their slots remember
	// these losses until the logs get new directories.
	removed map[lossKey]Loss
}

func encodeLosses(losses map[lossKey][]Loss, starts map[lossKey]int64) []byte {
	var lines []string
	for key, list := range losses {
		for _, loss := range list {
			lines = append(lines, fmt.Sprintf("lost: %s %s %d %d\n", strconv.Quote(key.dirName), key.id, loss.From, loss.To))
		}
	}
	for key, start := range starts {
		lines = append(lines, fmt.Sprintf("start: %s %s %d\n", strconv.Quote(key.dirName), key.id, start))
	}
	slices.Sort(lines)
	return []byte("version: 0\n" + strings.Join(lines, ""))
}

// parseLosses skips invalid lines, so that one of them does not hide the other losses.
func parseLosses(b []byte) (map[lossKey][]Loss, map[lossKey]int64) {
	losses, starts := map[lossKey][]Loss{}, map[lossKey]int64{}
	for line := range bytes.Lines(b) {
		var loss Loss
		if key, ok := scanLossLine(line, "lost: %q %s %d %d", &loss.From, &loss.To); ok && len(losses[key]) < maxLosses {
			losses[key] = append(losses[key], loss)
		}
		var start int64
		if key, ok := scanLossLine(line, "start: %q %s %d", &start); ok && start > 0 {
			starts[key] = start
		}
	}
	return losses, starts
}

// scanLossLine reads a line whose format has the name and the topic ID of a log before the offsets.
func scanLossLine(line []byte, format string, offsets ...any) (key lossKey, ok bool) {
	var id string
	_, err := fmt.Sscanf(string(line), format, append([]any{&key.dirName, &id}, offsets...)...)
	if err == nil {
		key.id, err = wire.ParseUUID(id)
	}
	return key, err == nil
}

func (d *Dir) readLosses(entries []fs.DirEntry) error {
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == lossesName }) {
		return nil
	}
	b, err := readFile(d.fs, d.path(lossesName))
	d.losses.losses, d.losses.starts = parseLosses(b)
	return err
}

// saveLosses makes the losses durable. On a full disk they stay in memory, and Tick tries again.
func (d *Dir) saveLosses() error {
	lf := &d.losses
	lf.writing.Lock()
	defer lf.writing.Unlock()
	lf.mu.Lock()
	unsaved := lf.unsaved
	losses, starts := maps.Clone(lf.losses), maps.Clone(lf.starts)
	lf.unsaved = false
	lf.mu.Unlock()
	if !unsaved {
		return nil
	}
	var err error
	if len(losses)+len(starts) > 0 {
		err = d.withReserve(func() error { return writeFile(d.fs, d.path(lossesName), encodeLosses(losses, starts)) })
	} else if err = d.fs.Remove(d.path(lossesName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = d.fs.SyncDir(d.o.Path)
	}
	if isFull(err) {
		lf.mu.Lock()
		lf.unsaved = true
		lf.mu.Unlock()
	} else if err != nil {
		return d.fail(err)
	}
	return nil
}

// noteLoss adds a loss in memory.
func (pf *partitionFiles) noteLoss(loss Loss) {
	lf, key := &pf.dir.losses, lossKey{pf.dirName, pf.id}
	lf.mu.Lock()
	defer lf.mu.Unlock()
	list := slices.Clone(lf.losses[key])
	if slices.Contains(list, loss) {
		return
	}
	if len(list) == maxLosses {
		last := list[maxLosses-1]
		list, loss = list[:maxLosses-1], Loss{min(last.From, loss.From), max(last.To, loss.To)}
	}
	if lf.losses == nil {
		lf.losses = map[lossKey][]Loss{}
	}
	lf.losses[key], lf.unsaved = append(list, loss), true
}

// recordLoss durably adds a loss. The caller removes its evidence afterwards.
func (pf *partitionFiles) recordLoss(loss Loss) error {
	pf.noteLoss(loss)
	return pf.dir.saveLosses()
}

func (pf *partitionFiles) recordedLosses() []Loss {
	lf := &pf.dir.losses
	lf.mu.Lock()
	defer lf.mu.Unlock()
	return slices.Clone(lf.losses[lossKey{pf.dirName, pf.id}])
}

// forgetLosses durably removes the losses of the log that end at or below an offset, or all for -1.
func (pf *partitionFiles) forgetLosses(below int64) error {
	lf, key := &pf.dir.losses, lossKey{pf.dirName, pf.id}
	lf.mu.Lock()
	was := lf.losses[key]
	left := slices.DeleteFunc(slices.Clone(was), func(loss Loss) bool { return below < 0 || (loss.To >= 0 && loss.To <= below) })
	changed := len(left) < len(was)
	if changed {
		lf.losses[key], lf.unsaved = left, true
	}
	if below < 0 {
		delete(lf.removed, key)
	}
	if len(left) == 0 {
		delete(lf.losses, key)
	}
	lf.mu.Unlock()
	if !changed {
		return nil
	}
	return pf.dir.saveLosses()
}

// Losses returns the records that a log lacks, and whose loss no operator has accepted. It does no
// file work.
func Losses(l *Log) []Loss {
	list := l.files.recordedLosses()
	if removed, ok := l.files.removedDir(); ok && !slices.Contains(list, removed) {
		list = append(list, removed)
	}
	for _, h := range l.holes() {
		list = append(list, Loss(h))
	}
	return list
}

// removedDir returns the loss of a partition directory that has no successor yet.
func (pf *partitionFiles) removedDir() (loss Loss, ok bool) {
	lf := &pf.dir.losses
	lf.mu.Lock()
	defer lf.mu.Unlock()
	loss, ok = lf.removed[lossKey{pf.dirName, pf.id}]
	return loss, ok
}

// setRemovedDir sets the result of removedDir. The zero Loss means none.
func (pf *partitionFiles) setRemovedDir(loss Loss) {
	lf, key := &pf.dir.losses, lossKey{pf.dirName, pf.id}
	lf.mu.Lock()
	defer lf.mu.Unlock()
	if lf.removed == nil {
		lf.removed = map[lossKey]Loss{}
	}
	lf.removed[key] = loss
	if loss == (Loss{}) {
		delete(lf.removed, key)
	}
}

// ForgetLossesBelow removes the recorded losses that end at or below an offset, because those
// records are kept in another place. It blocks.
func ForgetLossesBelow(l *Log, offset int64) error {
	if l.files.lostStart() <= offset {
		if err := l.files.recordLostStart(0); err != nil {
			return err
		}
	}
	return l.files.forgetLosses(max(offset, 0))
}

// DamagedSuffix follows the name of a damaged segment that the offline repair has kept.
const DamagedSuffix = ".damaged"

// WasRepairedOffline reports whether the offline repair has rewritten a segment that the log still
// has. Losses does not know the records that were given up there. It blocks.
func WasRepairedOffline(l *Log) (bool, error) {
	pf := &l.files
	entries, err := pf.dir.fs.ReadDir(pf.path(""))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	for _, e := range entries {
		if name, kept := strings.CutSuffix(e.Name(), DamagedSuffix); kept {
			if _, err := pf.dir.fs.Stat(pf.path(name)); err == nil {
				return true, nil
			}
		}
	}
	return false, err
}
