package backup

import (
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/text"
)

// history replaces the manifest and removes unused files for one call of Save, which has the lock.
// If the backup keeps earlier states, it saves each manifest as a state before it is replaced.
//
// A state stays valid because the bytes that a manifest covers never change, and because tidy
// removes no file that a state needs. The order of the steps makes it safe to kill a call at any
// point:
//
//  1. The manifest has historySchema before the first state exists, and until the last one is gone.
//     Earlier releases refuse that schema, so they never remove the files of a state.
//  2. A state is durable before its manifest is replaced.
//  3. A state is removed before its files.
type history struct {
	dir    *folder
	note   func(format string, args ...any)
	keep   time.Duration // 0 means that the backup keeps no states
	states []state
	pinned []time.Time // manifest.Pinned of the last complete backup
	// damaged has the errors of the states that have stopped the last tidy.
	damaged []string
}

// History describes the earlier states of a backup.
type History struct {
	KeepMs int64     `json:"keep_ms"`
	States int       `json:"states"`          // the present state does not count
	Oldest time.Time `json:"oldest,omitzero"` // the earliest moment of these states
}

// describeHistory returns nil for a backup without a history. states precede the manifest.
func describeHistory(m *manifest, states []state) *History {
	if m.KeepMs == 0 && len(states) == 0 {
		return nil
	}
	h := &History{KeepMs: m.KeepMs, States: len(states)}
	if len(states) > 0 {
		h.Oldest = slices.MinFunc(states, byMoment).moment
	}
	return h
}

func byMoment(a, b state) int { return a.moment.Compare(b.moment) }

// openHistory lists the states. keep is Options.Keep, and previous is the present manifest.
func openHistory(dir *folder, previous *manifest, keep *time.Duration, note func(string, ...any)) (h *history, err error) {
	h = &history{dir: dir, note: note, keep: previous.keep()}
	if h.states, err = dir.listStates(); err != nil {
		return nil, err
	}
	switch {
	case keep != nil:
		h.keep = *keep
	case h.keep == 0 && len(h.states) > 0: // the manifest was deleted or replaced, and only the user may end a history
		m, err := dir.readState(h.states[len(h.states)-1])
		if err != nil {
			return nil, err
		}
		h.keep = m.keep()
	}
	return h, nil
}

const unitHint = "m means minutes, so write days for a longer time, as in 180d, or confirm this one with --yes"

// removesOldStates reports whether the time to keep is shorter than that of the last manifest, and
// too short for a state that is older than a day. That manifest is about to become a state, too.
func (h *history) removesOldStates(last *manifest, now time.Time) bool {
	isOld := func(s state) bool { return now.Sub(s.moment) > max(day, h.keep) }
	return h.keep < last.keep() && (isOld(state{moment: last.Moment}) || slices.ContainsFunc(h.states, isOld))
}

// newestReadable returns the manifest of the newest state that is not damaged, or an empty one.
func (h *history) newestReadable() (*manifest, error) {
	for _, s := range slices.Backward(h.states) {
		if m, err := h.dir.readState(s); !hasCode(err, "damaged") {
			return m, err
		}
	}
	return &manifest{}, nil
}

// replaceManifest commits a new manifest. The caller has flushed the batches.
func (h *history) replaceManifest(m *manifest) (err error) {
	if h.keep > 0 {
		m.KeepMs = max(h.keep.Milliseconds(), 1)
		err = h.savePresent(m)
	} else if len(h.states) > 0 {
		err = h.end()
	}
	if err != nil {
		return err
	}
	return h.dir.write(manifestName, m)
}

// savePresent saves the manifest that next will replace. It reads the file again, because the call
// has changed its copy in memory.
func (h *history) savePresent(next *manifest) error {
	m, err := h.dir.read(manifestName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && m.KeepMs == 0 {
		m.KeepMs = next.KeepMs
		m, err = h.rewrite(m)
	}
	if err != nil {
		return err
	}
	// The copy that a killed call has left is written again under its name, as it may be damaged.
	number := 1
	if n := len(h.states); n > 0 && h.states[n-1].holds(m) {
		number = h.states[n-1].number
	} else if n > 0 {
		number = h.states[n-1].number + 1
	}
	s, data := encodeState(m, number)
	if err := h.dir.replace(s.name, data); err != nil {
		return err
	}
	if !slices.ContainsFunc(h.states, func(other state) bool { return other.name == s.name }) {
		h.states = append(h.states, s)
	}
	if next.KeepMs < m.KeepMs {
		h.note("--keep was lowered from %s to %s, so older states are removed", text.Duration(m.keep()), text.Duration(next.keep()))
	}
	switch interval := next.Moment.Sub(m.Moment); {
	case interval < 0:
		h.note("the last backup has the later moment %s, so a clock is or was wrong; the earlier states stay", m.Moment.Format(time.RFC3339))
	case isJump(interval, h.keep) && len(h.states) > 1:
		h.note("the last backup is %s old by this clock, which may be wrong; that time counts for the age of the earlier states only after another such gap",
			text.Duration(interval))
	}
	return nil
}

// rewrite stores a changed manifest of the present backup, and leaves the progress alone.
func (h *history) rewrite(m *manifest) (*manifest, error) {
	data, err := m.encode()
	if err != nil {
		return nil, err
	}
	if err := h.dir.replace(manifestName, data); err != nil {
		return nil, err
	}
	return decodeManifest(data)
}

// end removes all states, including the damaged ones.
func (h *history) end() error {
	if err := h.remove(h.states); err != nil {
		return err
	}
	h.note("--keep 0 has ended the history, and has removed %s", text.Counted(len(h.states), "earlier state"))
	h.states = nil
	return nil
}

func (h *history) remove(states []state) error {
	if len(states) == 0 {
		return nil
	}
	var names []string
	for _, s := range states {
		names = append(names, s.name)
	}
	return h.dir.removeAll(names)
}

// tidy removes the states that have expired or are thinned out. It then removes the files and bytes
// that no state, manifest or progress covers. It removes nothing if a state that stays is damaged
// or refused.
func (h *history) tidy() error {
	used, m, err := h.dir.usedFiles()
	if err != nil {
		return err
	}
	kept, dropped := earlierThan(m, h.states), []state(nil)
	if m.keep() > 0 {
		kept, dropped = thin(kept, m.Moment, m.keep(), m.Pinned...)
	}
	if err := h.addFiles(kept, used); err != nil || len(h.damaged) > 0 || h.dir.refused != nil {
		return err
	}
	if err := h.remove(dropped); err != nil {
		return err
	}
	h.states = slices.DeleteFunc(h.states, func(s state) bool { return slices.Contains(dropped, s) })
	return h.dir.removeUnused(used)
}

// addFiles adds the files of states to used, and sets the fields damaged and dir.refused.
func (h *history) addFiles(states []state, used map[string]int64) error {
	h.damaged = nil
	h.dir.refused = nil
	var mu sync.Mutex // guards used and these fields
	err := inParallel(states, func(s state) error {
		data, err := h.dir.loadState(s)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			err = addStateFiles(data, used)
			err = h.dir.explainState(s, err)
		} else if errors.Is(err, fs.ErrNotExist) { // the call has listed it, and has the lock
			err = h.dir.explainState(s, err)
		}
		if errors.As(err, new(refusedState)) {
			h.dir.refused = err
			return nil
		}
		if hasCode(err, "damaged") {
			h.damaged = append(h.damaged, err.Error())
			return nil
		}
		return err
	})
	slices.Sort(h.damaged)
	return err
}
