package console

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/node/observe"
)

// health says whether all is well, as far as the user may see.
type health struct {
	Level    string `json:"level"` // good, warn, or bad if some records cannot be written or read
	Sentence string `json:"sentence"`
}

// fullDisk is the share of free space below which a disk counts as nearly full.
const fullDisk = 0.05

func assess(brokers []brokerCard, hasController bool, topics []topicState, groups []observe.Group) health {
	var problems []string
	// add names one thing, or counts several.
	add := func(names []string, noun, singular, plural string) {
		if len(names) == 1 {
			problems = append(problems, noun+" "+names[0]+" "+singular)
		} else if len(names) > 1 {
			problems = append(problems, text.Counted(len(names), noun)+" "+plural)
		}
	}
	var down, silent, full, behind []string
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
	offline, underReplicated := 0, 0
	for i := range topics {
		a, b := topics[i].troubles()
		offline, underReplicated = offline+a, underReplicated+b
	}
	for i := range groups {
		// A group without members is not expected to read.
		if groups[i].Members > 0 && groups[i].Progress().Trend == observe.FallingBehind {
			behind = append(behind, groups[i].Name)
		}
	}
	if !hasController {
		problems = append(problems, "the cluster has no controller")
	}
	add(down, "broker", "is down", "are down")
	add(silent, "broker", "does not answer", "do not answer")
	if offline > 0 {
		problems = append(problems, "there is no leader for "+text.Counted(offline, "partition"))
	}
	if underReplicated > 0 {
		problems = append(problems, "a replica is out of sync in "+text.Counted(underReplicated, "partition"))
	}
	add(full, "broker", "has a nearly full disk", "have nearly full disks")
	add(behind, "group", "is falling behind", "are falling behind")
	if len(problems) == 0 {
		return health{"good", "All is well: every partition has a leader, and all replicas are in sync."}
	}
	sentence := strings.Join(problems, "; ") + "."
	h := health{"warn", strings.ToUpper(sentence[:1]) + sentence[1:]}
	if offline > 0 || !hasController {
		h.Level = "bad"
	}
	return h
}
