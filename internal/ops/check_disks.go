package ops

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// DiskProblem is a log directory that has failed, is full, or has a damaged partition.
type DiskProblem struct {
	Broker int32  `json:"broker"`
	Path   string `json:"path"`
	What   string `json:"what"`

	headline       string
	remedy         string // replaces diskRemedy
	lastCopyRemedy string // set for a damaged replica without another one in sync
}

const (
	diskRemedy = "free some space on a full disk, or reduce the retention; the log of the broker tells about other problems"
	lossRemedy = "no other replica is in sync: millrace cluster accept-loss shows lost records and gives them up; " +
		"corruption needs a stop of the broker and millrace log repair"
	// Replicas that lack the same records stay in sync, so this remedy covers a loss, too.
	repairRemedy = "the broker fetches the records from another replica, and millrace cluster verify waits for that; " +
		"if no replica has them, millrace cluster accept-loss gives up missing files, and millrace log repair corrupt batches"
)

// DiskProblems lists the problems of all log directories.
func (s *Snapshot) DiskProblems() (found []DiskProblem) {
	for _, n := range s.Nodes {
		damaged := slices.SortedFunc(maps.Keys(n.Damaged), client.PartitionName.Compare)
		for _, d := range n.All {
			add := func(what, headline string) {
				found = append(found, DiskProblem{Broker: n.ID, Path: d.Path, What: what, headline: headline})
			}
			for _, name := range damaged {
				if n.Replicas[name].Dir == d.Path {
					add(fmt.Sprintf("has a damaged partition: %s-%d", name.Topic, name.Partition),
						fmt.Sprintf("replica %s on broker %d is damaged", name, n.ID))
					found[len(found)-1].remedy = repairRemedy
					if s.isLastCopy(name, n.ID) {
						found[len(found)-1].lastCopyRemedy = s.lastCopyRemedy(name)
					}
				}
			}
			disk := fmt.Sprintf("disk %s of broker %d", d.Path, n.ID)
			switch {
			case d.Failed:
				add("has failed: "+client.KafkaError(d.Err, ""), disk+" has failed")
			case n.Full[d.Path]:
				add(fmt.Sprintf("is full: %s left of %s, so it refuses producers", text.Size(d.Free), text.Size(d.Total)),
					disk+" is full, and refuses producers")
			}
		}
	}
	return found
}

func checkDisks(s *Snapshot) Result {
	r := Result{Check: OfDisks, Passed: "none is full or has failed", Gaps: []error{s.Gaps.Disks}}
	for _, d := range s.DiskProblems() {
		r.add(Finding{
			Severity: Failing,
			Text:     fmt.Sprintf("%s of broker %d %s", d.Path, d.Broker, d.What),
			Remedy:   cmp.Or(d.lastCopyRemedy, d.remedy, diskRemedy),
			Headline: d.headline,
			hint:     d.lastCopyRemedy,
		})
	}
	for _, n := range s.Nodes {
		for _, d := range n.All {
			if room, known := n.Rooms[d.Path]; known && room == 0 && d.Free >= 0 && !n.Full[d.Path] {
				r.add(Finding{
					Severity: Weak,
					Text:     fmt.Sprintf("%s of broker %d is nearly full: %s left of %s", d.Path, n.ID, text.Size(d.Free), text.Size(d.Total)),
					Remedy:   "free some space or reduce the retention, before the broker refuses producers",
					Headline: fmt.Sprintf("broker %d has a nearly full disk", n.ID),
				})
			}
		}
	}
	addOverloadedDisks(&r, s.Reported)
	switch silent := s.idsWhere(func(n *Node) bool { return !n.Described }); {
	case len(silent) == len(s.Nodes) && s.Gaps.Disks == nil:
		r.Skipped = "no broker has described its log directories"
	case len(silent) > 0:
		r.Skipped = fmt.Sprintf("broker %s has not described its log directories; no other is full or has failed", text.JoinNumbers(silent))
	}
	return r
}

// oftenOverloaded is the overloaded time within the last ten minutes from which a disk gets a
// warning, as in the alert MillraceDiskOverloaded. A single spike or the growth of a new journal
// stays below it.
const oftenOverloaded = time.Minute

// addOverloadedDisks finds the disks whose producers often need more than the journal can take.
func addOverloadedDisks(r *Result, nodes []observe.Node) {
	for _, n := range nodes {
		if n.Load == nil {
			continue
		}
		for _, d := range n.Load.Disks {
			if d.Overloaded >= oftenOverloaded {
				r.add(Finding{
					Severity: Weak,
					Text: fmt.Sprintf("%s of broker %d was overloaded for %s of the last 10 minutes, which raises the produce latency: "+
						"it was in the bypass mode, had a long queue, or held producers back", d.Directory, n.ID, text.Duration(d.Overloaded)),
					Remedy:       observe.SaturatedRemedy,
					Headline:     fmt.Sprintf("broker %d has an overloaded disk", n.ID),
					remedyInNote: true,
				})
			}
		}
	}
}

// checkCordons finds cordoned brokers and disks. A cordon is meant to last only until they are empty.
func checkCordons(s *Snapshot) Result {
	r := Result{Check: OfCordons}
	for _, id := range s.Cordoned() {
		r.add(Finding{
			Severity: Weak,
			Text:     fmt.Sprintf("broker %d is cordoned and gets no new partitions", id),
			Remedy:   fmt.Sprintf("finish with millrace cluster decommission %d, or keep the broker with --cancel", id),
			Detail:   fmt.Sprintf("a cordon keeps new partitions away from broker %d", id),
		})
	}
	for _, n := range s.Nodes {
		for _, path := range n.CordonedPaths() {
			if !n.Cordoned {
				r.add(Finding{
					Severity: Weak,
					Text:     fmt.Sprintf("%s of broker %d is cordoned and gets no new partitions", path, n.ID),
					Remedy:   "finish with millrace cluster disk drain, or keep the disk with millrace cluster disk uncordon",
				})
			}
		}
	}
	return r
}
