package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/retry"
)

// Remains has the contents of a log directory that no move takes away.
type Remains struct {
	Metadata     bool `json:"metadata_log"`
	Journal      bool `json:"journal"`
	Certificates bool `json:"certificates"`
	Strays       int  `json:"stray_directories"`

	departures int // see observe.Directory
}

// errNotReported means that a node which makes reports has left out a directory.
var errNotReported = errors.New("the node has not reported the directory")

// readRemains returns nil for a broker that makes no reports, such as Kafka.
func (n *Node) readRemains(ctx context.Context, dir string) (*Remains, error) {
	reported, err := ReportedDirectories(ctx, n.cl)
	if errors.Is(err, client.ErrNoReports) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(reported[n.ID], func(d observe.Directory) bool { return d.Path == dir && !d.Unread })
	if at < 0 {
		return nil, errNotReported
	}
	d := reported[n.ID][at]
	return &Remains{d.Metadata, d.Journal, d.Certificates, d.Strays, d.Departures}, nil
}

// awaitRemains waits until the controller knows the new place of each replica. A node that restarts
// without the directory before that takes those replicas for lost.
func (n *Node) awaitRemains(ctx context.Context, dir string) (*Remains, error) {
	pause := clock.Backoff{First: 10 * time.Millisecond, Longest: time.Second}
	for begin := time.Now(); ; {
		r, err := n.readRemains(ctx, dir)
		switch late := time.Since(begin) > retry.Patience(n.cl); {
		case err == nil && (r == nil || r.departures == 0):
			return r, nil
		case late && err != nil:
			return nil, problem.NoVerdict(fmt.Sprintf("the replicas have moved, but it is unknown whether node %d still needs %s", n.ID, dir), err)
		case late:
			return nil, problem.New(problem.Timeout, "timeout",
				fmt.Sprintf("the controller does not know the new place of %s yet, so node %d still needs %s",
					text.Counted(r.departures, "replica"), n.ID, dir),
				"millrace cluster health may have the reason")
		}
		if err := pause.Sleep(ctx); err != nil {
			return nil, err
		}
	}
}

// notes describes the remains. r may be nil.
func (r *Remains) notes(dir string) []string {
	if r == nil {
		return []string{"the broker does not tell whether " + dir + " has the metadata log; look for __cluster_metadata-0 there"}
	}
	notes := []string{}
	if r.Metadata {
		notes = append(notes, "the metadata log stays in "+dir+", and the node cannot start without it")
	}
	if r.Journal {
		notes = append(notes, "a journal stays in "+dir+" until the node stops cleanly")
	}
	if r.Certificates {
		notes = append(notes, "the certificates of the node stay in "+dir)
	}
	if r.Strays > 0 {
		notes = append(notes, fmt.Sprintf("%s has the files of %s that the node does not serve; they stay", dir, text.Counted(r.Strays, "partition")))
	}
	return notes
}

// removalSteps returns the steps that take an empty directory out of log.dirs. r may be nil.
func (n *Node) removalSteps(dir string, r *Remains, inFile bool) []string {
	steps := []string{fmt.Sprintf("stop node %d cleanly; in a cluster, run millrace cluster restart-check %[1]d first", n.ID)}
	settings := "log.dirs"
	if inFile {
		settings += " and " + cordonSetting
	}
	steps = append(steps, fmt.Sprintf("remove %s from %s in its configuration", dir, settings))
	if r == nil { // Kafka checks the dynamic value against log.dirs
		return append(steps, "remove it from "+cordonSetting+" through the controllers, with kafka-configs.sh --bootstrap-controller", "start the node")
	}
	if r.Certificates {
		steps = append(steps, fmt.Sprintf("move %s/millrace-secure-* to the directory that is now the first of log.dirs", problem.ShellWord(dir)))
	}
	if r.Metadata {
		// The vote of a node belongs to the ID of this directory, so the directory is copied as a whole.
		steps = append(steps,
			fmt.Sprintf("copy the metadata log to a new path on a disk that stays, outside of its log directory: cp -a %s NEW", problem.ShellWord(dir+"/.")),
			"set metadata.log.dir=NEW")
	}
	return append(steps, "start the node", "remove the cordon, which would apply to a new disk at that path: "+n.command("uncordon", dir))
}
