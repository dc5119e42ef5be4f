package console

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
)

// health says whether all is well.
type health struct {
	// Level is good, warn, bad if some records cannot be written or read, or unknown if no problem
	// was found in an incomplete picture.
	Level    string `json:"level"`
	Sentence string `json:"sentence"`
}

// unseenIn names the parts of the cluster that the health does not cover.
func unseenIn(report *observe.Report, hidesTopics bool) (parts []string) {
	if hidesTopics {
		parts = append(parts, "topics that you may not describe")
	}
	if report.GroupsHidden {
		parts = append(parts, "groups that you may not describe")
	}
	if report.Restricted {
		parts = append(parts, "the disks, because you may not describe the cluster")
	}
	if report.GroupsMissing {
		parts = append(parts, "groups whose coordinator has not reported")
	}
	if report.Upgrading {
		parts = append(parts, "the disks and groups of the other nodes, until all run this release")
	}
	return parts
}

// without returns the health of a cluster of which some parts were not seen.
func (h health) without(unseen []string) health {
	if len(unseen) == 0 {
		return h
	}
	if h.Level == "good" {
		h = health{"unknown", "No problem was found."}
	}
	h.Sentence += " Not checked: " + strings.Join(unseen, "; ") + "."
	return h
}

// fullDisk is the share of free space below which a disk counts as nearly full.
const fullDisk = 0.05

// stalledFrom is the age of an unread record from which a group without commits is a problem.
const stalledFrom = 30 * time.Second

// partitionCount counts the partitions of internal topics apart, because the picture leaves them
// out.
type partitionCount struct{ all, internal int }

func (c *partitionCount) add(n int, internal bool) {
	if c.all += n; internal {
		c.internal += n
	}
}

func (c partitionCount) String() string {
	if c.internal == 0 {
		return text.Counted(c.all, "partition")
	}
	return fmt.Sprintf("%s (%s internal)", text.Counted(c.all, "partition"), text.Thousands(int64(c.internal)))
}

func assess(brokers []brokerCard, hasController bool, topics []topicState, groups []observe.Group, found *inspection) health {
	var problems []string
	// add names one thing, or counts several.
	add := func(names []string, noun, singular, plural string) {
		if len(names) == 1 {
			problems = append(problems, noun+" "+names[0]+" "+singular)
		} else if len(names) > 1 {
			problems = append(problems, text.Counted(len(names), noun)+" "+plural)
		}
	}
	var down, silent, full, behind, stalled []string
	for _, b := range brokers {
		switch id := fmt.Sprint(b.ID); {
		case b.State == brokerDown:
			down = append(down, id)
		case b.State == brokerSilent:
			silent = append(silent, id)
		case float64(b.DiskFree) < fullDisk*float64(b.DiskSize):
			full = append(full, id)
		}
	}
	var offline, underMinISR, underReplicated partitionCount
	var moves []client.Move
	for _, t := range topics {
		h := client.AssessPartitions(t.partitions, found.minISR)
		offline.add(len(h.Offline), t.internal)
		underMinISR.add(len(h.UnderMinISR), t.internal)
		underReplicated.add(len(h.UnderReplicated), t.internal)
		moves = append(moves, h.Moving...)
	}
	for i := range groups {
		// A group without members is not expected to read.
		switch p := groups[i].Progress(); {
		case groups[i].Members == 0:
		case p.Trend == observe.FallingBehind:
			behind = append(behind, groups[i].Name)
		case p.Trend == observe.Stalled && p.Age >= stalledFrom:
			stalled = append(stalled, groups[i].Name)
		}
	}
	if !hasController {
		problems = append(problems, "the cluster has no controller")
	}
	add(down, "broker", "is down", "are down")
	add(silent, "broker", "does not respond", "do not respond")
	if offline.all > 0 {
		problems = append(problems, "there is no leader for "+offline.String())
	}
	if underMinISR.all > 0 {
		problems = append(problems, "fewer replicas than min.insync.replicas are in sync in "+underMinISR.String())
	}
	add(found.failed, "disk", "has failed", "have failed")
	add(found.damaged, "replica", "is damaged", "are damaged")
	if underReplicated.all > 0 {
		problems = append(problems, "a replica is out of sync in "+underReplicated.String())
	}
	add(full, "broker", "has a nearly full disk", "have nearly full disks")
	add(behind, "group", "is falling behind", "are falling behind")
	add(stalled, "group", "is not reading", "are not reading")
	if len(problems) == 0 && len(moves) > 0 {
		return health{"good",
			"All is well: every partition has a leader, and all replicas are in sync except the new ones of " + client.FormatMoves(moves) + "."}
	}
	if len(problems) == 0 {
		return health{"good", "All is well: every partition has a leader, and all replicas are in sync."}
	}
	sentence := strings.Join(problems, "; ") + "."
	h := health{"warn", strings.ToUpper(sentence[:1]) + sentence[1:]}
	if offline.all+underMinISR.all > 0 || !hasController {
		h.Level = "bad"
	}
	return h
}
