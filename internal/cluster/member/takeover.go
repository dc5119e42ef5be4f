package member

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/cluster/quorumfile"
)

// checkPlaceOfTakeOver returns an error if a takeover is planned in a directory where it has no effect.
func (m *Member) checkPlaceOfTakeOver() error {
	for _, d := range m.o.All[1:] {
		if plan, _ := quorumfile.Read(m.o.FS, d.Path(), quorumfile.TakeOver); plan != nil { // A failed directory has no effect either.
			return fmt.Errorf("%s has the file %s, but the metadata log belongs in %s: move the file there", d.Path(), quorumfile.TakeOver, m.o.Metadata.Path())
		}
	}
	return nil
}

// readFormerVoters reads the nodes whose votes a takeover by this node has removed.
func (m *Member) readFormerVoters() {
	content, err := quorumfile.Read(m.o.FS, m.o.Metadata.Path(), quorumfile.Voters)
	if content != nil {
		m.formerVoters = []int32{}
		err = json.Unmarshal(content, &m.formerVoters)
	}
	if err != nil {
		m.o.Log.Error("the list of the former voters cannot be read", "err", err, "remedy", "give them their votes with millrace cluster voter add ID")
	}
}

// returnVotes asks the controller to make the former voters vote again. It does that for a node that
// has caught up. A vote is returned once, so an operator can remove it afterwards.
func (m *Member) returnVotes() {
	if m.formerVoters == nil {
		return
	}
	im := m.image()
	left := slices.DeleteFunc(slices.Clone(m.formerVoters), func(id int32) bool { return im.Node(id) != nil && im.Node(id).Votes })
	for _, id := range left {
		if n := im.Node(id); n != nil {
			m.Client.askControllerOnce(&controllerRequest{Join: n}, func(*controllerResponse) {}) // The next call checks the result.
		}
	}
	var err error
	if len(left) == 0 {
		left, err = nil, quorumfile.Remove(m.o.FS, m.o.Metadata.Path(), quorumfile.Voters)
	} else if len(left) < len(m.formerVoters) {
		content, _ := json.Marshal(left) // Numbers can always be encoded.
		err = quorumfile.Write(m.o.FS, m.o.Metadata.Path(), quorumfile.Voters, content)
	}
	if err == nil { // Otherwise the next call tries again.
		m.formerVoters = left
	}
}
