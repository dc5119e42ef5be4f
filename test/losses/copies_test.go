package losses

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops/links"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/tools/backup"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/meta"
)

// checkCopy returns an error if a copy has given up one of the records that it had, or has a gap
// that nothing explains.
func (p *topic) checkCopy(v *view, had map[int64]entry) error {
	if dropped := p.lacking(v, had); len(dropped) > 0 {
		return fmt.Errorf("the copy has given up the records at %v without consent: %v", dropped, v)
	}
	if p.reused {
		return nil
	}
	unexplained, err := p.explain(v)
	if len(unexplained) > 0 {
		return fmt.Errorf("the offsets %v %w: %v", unexplained, errUnexplained, v)
	}
	return err
}

var errUnexplained = errors.New("have no record, and lie in no filler")

// checkComplete returns an error if the source has records that a copy lacks.
func (p *topic) checkComplete(v *view) error {
	if lacking := p.lacking(v, p.atLeader.records); len(lacking) > 0 {
		return fmt.Errorf("the copy lacks the records at %v, which the source has: %v", lacking, v)
	}
	return nil
}

// isLastCopy reports whether a copy has records that the source has lost.
func (p *topic) isLastCopy(v *view) bool {
	for offset := range v.records {
		if offset >= p.deletedTo && (p.destroyed[offset] || p.atLeader.filled[offset]) {
			return true
		}
	}
	return false
}

// checkSaysSo returns an error if a tool is silent although it has the last copy of the first
// record. It need not notice a loss further inside, because it does not read those offsets again.
func (p *topic) checkSaysSo(v *view, said []string) error {
	first := p.atLeader.start
	if _, has := v.records[first]; has && first == p.deletedTo && p.atLeader.filled[first] && len(said) == 0 {
		return fmt.Errorf("the source has lost its first records, and the tool does not say so: %v", v)
	}
	return nil
}

// notes collects the notes of a tool.
type notes struct {
	mu    sync.Mutex
	lines []string
}

func (n *notes) add(line string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = append(n.lines, line)
}

// about returns the lines that name the partition of a topic.
func (p *topic) about(lines []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.Contains(" "+line, " "+p.name+"-0") })
}

// backUp runs `backup`. With consent it has --accept-loss, and may give records up.
func (w *world) backUp(t *testing.T, consent bool) {
	var noted notes
	summary, restored := w.saveAndRestore(t, consent, &noted)
	hasDamage := w.hasDamage()
	w.each(t, "backup", func(p *topic, t *testing.T) {
		v, lacks := restored.awaitLeader(t, p.name), p.about(summary.Lacks)
		said := append(p.about(noted.lines), lacks...)
		logAfterFailure(t, "the backup says %q", said)
		if consent {
			p.inBackup = nil
		}
		must(t, errors.Join(p.checkCopy(v, p.inBackup), p.checkSaysSo(v, said)))
		// Reused offsets, compaction and records in place of a filler need a new copy. The backup
		// may wait for consent if that could lack other records.
		isAtRisk := p.reused || (p.story.policy == "compact" && p.story.hasFaults()) || (len(v.filled) > 0 && p.isLastCopy(v))
		if mayStop := hasDamage || (isAtRisk && !consent); !mayStop || len(lacks) == 0 {
			must(t, p.checkComplete(v))
		}
		p.inBackup = v.records
	})
	restored.stop(t)
}

func (w *world) saveAndRestore(t *testing.T, consent bool, noted *notes) (*backup.Summary, *cluster) {
	dir, data := filepath.Join(w.dir, "backup"), filepath.Join(t.TempDir(), "data")
	timeout := wait.Limit
	if w.hasDamage() {
		timeout = repairTime
	}
	summary, err := backup.Save(t.Context(), backup.Options{Source: w.source.tool.Raw, Timeout: timeout, Dir: dir, AcceptLoss: consent,
		Note: noted.add, Copied: func(int64) {},
		Connect: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}})
	must(t, err)
	_, err = backup.Restore(t.Context(), backup.RestoreOptions{Backup: dir, DataDir: data, Node: backup.Alone, Log: slog.New(slog.DiscardHandler),
		Progress: func(int64) func(int64) { return func(int64) {} }})
	must(t, err)
	return summary, serveCopy(t, data)
}

// repairTime is the time for which a backup waits for damaged records. A busy machine may then
// leave other partitions incomplete as well.
const repairTime = time.Second

func (p *topic) needsOperator() bool { return p.damaged || p.reused }

func (w *world) hasDamage() bool {
	return slices.ContainsFunc(w.topics, func(p *topic) bool { return p.damaged || p.failed })
}

// mirror runs `log mirror`. Damage in the source ends a call, so each damaged topic gets its own.
func (w *world) mirror(t *testing.T) {
	dir := filepath.Join(w.dir, "mirror")
	calls := [][]string{nil}
	for _, p := range w.topics {
		if p.needsOperator() && !p.failed {
			calls = append(calls, []string{p.name})
		} else if !p.failed {
			calls[0] = append(calls[0], p.name)
		}
	}
	var noted notes
	failures := map[string]error{}
	for _, names := range calls {
		if len(names) == 0 {
			continue
		}
		source := w.source.connectTool(t).Raw
		m, err := migrate.OpenMirror(bounded(t), migrate.MirrorOptions{Source: source, Timeout: wait.Limit, Dir: dir, Topics: names,
			Log: slog.New(slog.DiscardHandler), Note: noted.add})
		must(t, err)
		err = m.Run(bounded(t), true)
		must(t, m.Close())
		source.Close()
		for _, name := range names {
			failures[name] = err
		}
	}
	data := filepath.Join(t.TempDir(), "data") // a mirror cannot continue in a directory that was served
	must(t, os.CopyFS(data, os.DirFS(dir)))
	served := serveCopy(t, data)
	w.each(t, "mirror", func(p *topic, t *testing.T) {
		v, said := served.awaitLeader(t, p.name), p.about(noted.lines)
		logAfterFailure(t, "the mirror says %q", said)
		if p.reused { // a mirror follows an unclean election
			p.inMirror = nil
		}
		must(t, p.checkCopy(v, p.inMirror))
		if failure := failures[p.name]; failure != nil && !p.needsOperator() {
			t.Fatal(failure)
		} else if failure == nil {
			must(t, p.checkSaysSo(v, said))
			// The mirror replaces its fillers only by a new copy, which must not lack other
			// records.
			if len(said) == 0 || len(v.filled) == 0 || !p.isLastCopy(v) {
				must(t, p.checkComplete(v))
			}
		}
		p.inMirror = v.records
	})
	served.stop(t)
}

// createLink gives the topic a link of its own, because a topic that waits holds up the promotions
// of its whole link.
func (p *topic) createLink(t *testing.T) {
	ctx, session := bounded(t), links.Open(p.w.target.tool, p.name)
	defer session.Close()
	link := &meta.ClusterLink{Name: p.name, From: strings.Join(p.w.source.at.Clients, ","), Topics: []string{p.name}, ReplicationFactor: 1}
	wait.ForNoError(t, "the plan of the link", func() error { // it is refused during an election
		plan, err := session.Preview(ctx, link)
		if err == nil {
			link.SourceCluster = plan.SourceCluster
		}
		return err
	})
	must(t, session.Change(ctx, meta.LinkChange{Create: link}))
	wait.ForNoError(t, "the first copy", func() error {
		_, _, err := session.Wait(ctx, nil, wait.Limit)
		return err
	})
}

// checkLink waits until the link has caught up with the source, or says why it does not.
func (p *topic) checkLink(t *testing.T) {
	ctx, c := t.Context(), p.w.target
	session := links.Open(c.tool, p.name)
	defer session.Close()
	wait.ForNoError(t, "the link", func() error {
		status, err := session.Read(ctx, p.name)
		if err != nil {
			return err
		}
		if len(status.Topics) != 1 || len(status.Topics[0].Partitions) != 1 {
			return fmt.Errorf("its status is %+v", status)
		}
		copied := status.Topics[0]
		here := copied.Partitions[0]
		caughtUp := here.SourceEnd == p.end() && here.HighWatermark == p.end() && here.LogStart >= p.atLeader.start
		complains := copied.Copy.State == meta.Stopped || here.Problem != ""
		switch {
		case caughtUp && (len(p.atLeader.filled) == 0 || here.SourceLost):
			return nil
		case complains && (p.needsOperator() || p.story.harmsCopy()):
			return nil
		// Damage at the source is a problem only after some seconds, which a run does not wait for.
		case p.offline || (p.damaged && here.SourceEnd == p.end()):
			return nil
		}
		return fmt.Errorf("the source ends at %d, and the copy is %+v", p.end(), copied)
	})
	v := c.awaitLeader(t, p.name)
	err := p.checkCopy(v, p.inLink)
	if errors.Is(err, errUnexplained) {
		wait.ForNoError(t, "a report of the damage", func() error {
			if reported, _ := c.reportsDamage(ctx, p.name); reported {
				return nil
			}
			return p.checkCopy(c.awaitLeader(t, p.name), p.inLink)
		})
	} else {
		must(t, err)
	}
	at, err := c.locate(ctx, p.name)
	must(t, err)
	p.inLink, p.linkReplica = v.records, at.Replicas[0]
}

// refusalTime is the timeout of a promotion that may be refused. An idle machine needs about three
// seconds for one that succeeds. A busy one can hide a violation, but cannot fail the test.
const refusalTime = 6 * time.Second

// promote checks that no promotion succeeds while the source has records that the copy lacks, and
// that a loss at the source alone prevents none.
func (p *topic) promote(t *testing.T) {
	ctx, session := bounded(t), links.Open(p.w.target.tool, p.name)
	defer session.Close()
	session.DialSource = func(context.Context, []string) (*client.Cluster, error) { return p.w.source.connectTool(t), nil }
	timeout := wait.Limit
	mayRefuse := p.needsOperator() || p.story.harmsCopy() || p.checkComplete(p.w.target.awaitLeader(t, p.name)) != nil
	if mayRefuse {
		timeout = refusalTime
	}
	plan, err := session.PlanPromotion(ctx, []string{p.name}, true, timeout)
	if err == nil {
		err = plan.Run(ctx)
	}
	if err != nil && mayRefuse {
		t.Logf("the promotion is refused: %v", err)
		return
	}
	must(t, err)
	v := p.w.target.awaitLeader(t, p.name)
	must(t, errors.Join(p.checkCopy(v, p.inLink), p.checkComplete(v)))
}
