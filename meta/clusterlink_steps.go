package meta

import (
	"slices"

	"github.com/millrace/millrace/wire"
)

// LinkStep is one step of `link promote`, `link failover` or `link return`. It changes all of its
// topics or none.
type LinkStep struct {
	Kind StepKind
	// Attempt is a random number that a command uses for all steps of one promotion. A command that
	// was overtaken by another one can then neither complete nor cancel that one's promotion.
	Attempt int64
	Topics  []StepTopic
}

// StepTopic is one topic of a LinkStep.
type StepTopic struct {
	ID wire.UUID
	// Fence and Saved are for BeginPromotion. They are ignored while earlier values are stored,
	// because the command may have read the fence itself.
	Fence bool              `json:",omitempty"`
	Saved map[string]string `json:",omitempty"`
	Cuts  []int64           `json:",omitempty"` // for CompletePromotion
}

// StepKind is the kind of a LinkStep.
type StepKind string

const (
	BeginPromotion    StepKind = "begin"       // from Following or Promoting to Promoting
	CancelPromotion   StepKind = "cancel"      // from Promoting to Following; Stopped stays
	CompletePromotion StepKind = "complete"    // from Promoting to Promoted
	FenceLifted       StepKind = "unfence"     // clears Fenced, Saved, Returning; not in Promoting
	FailOver          StepKind = "failover"    // from each read-only state to FailedOver
	BeginReturn       StepKind = "return"      // from Promoted to Returned
	CancelReturn      StepKind = "undo-return" // from Returned to Promoted
)

func (s *LinkStep) decide(im *Image, l *ClusterLink) ([]Record, error) {
	var rs []Record
	seen := map[wire.UUID]bool{}
	for i := range s.Topics {
		named := &s.Topics[i]
		t := im.TopicByID(named.ID)
		if t == nil || t.Copy == nil || t.Copy.Link != l.Name {
			return nil, refused(wire.UnknownTopicID, "The link %s has no topic with the id %s. It may have been deleted.", l.Name, named.ID)
		}
		if seen[t.ID] {
			return nil, refused(wire.InvalidRequest, "The request names the topic %s twice.", t.Name)
		}
		seen[t.ID] = true
		next, err := s.next(t, named)
		if err != nil {
			return nil, err
		}
		rs = append(rs, TopicCopyRecord{t.ID, next})
		if next.ReadOnly() != t.Copy.ReadOnly() {
			rs = appendNewEpochs(rs, t)
		}
	}
	return rs, nil
}

// next returns the state of a topic after the step.
func (s *LinkStep) next(t *Topic, named *StepTopic) (TopicCopy, error) {
	c := *t.Copy
	in := func(states ...CopyState) bool { return slices.Contains(states, c.State) }
	needsAttempt := s.Kind == CancelPromotion || s.Kind == CompletePromotion || s.Kind == FenceLifted
	switch {
	case needsAttempt && s.Attempt != c.Attempt:
		return c, refused(wire.PolicyViolation, "Another command has begun to promote the topic %s. `millrace link status` shows its state.", t.Name)
	case tooLarge(named.Saved) != "":
		return c, refused(wire.InvalidRequest, "%s", tooLarge(named.Saved))
	case s.Kind == BeginPromotion && in(Following, Promoting):
		c.State = Promoting
		c.Attempt = s.Attempt
		if named.Fence && !c.Fenced {
			c.Fenced, c.Saved = true, named.Saved
		}
	case s.Kind == CancelPromotion && in(Promoting):
		c.State = Following
	case s.Kind == CompletePromotion && in(Promoting):
		if len(named.Cuts) != len(t.Partitions) {
			return c, refused(wire.InvalidPartitions, "The topic %s has %d partitions, not %d. Promote it again.", t.Name, len(t.Partitions), len(named.Cuts))
		}
		c.State = Promoted
		c.Cuts = named.Cuts
	case s.Kind == FenceLifted && !in(Promoting):
		c.Fenced, c.Saved = false, nil
		c.Returning = false
	case s.Kind == FailOver && c.ReadOnly():
		c.State = FailedOver
		c.Reason = ""
		c.Cuts = nil
		c.Returning = false
	case s.Kind == BeginReturn && in(Promoted, Returned):
		c.Returning = c.Returning || in(Promoted)
		c.State = Returned
	case s.Kind == CancelReturn && in(Promoted, Returned):
		c.State = Promoted
		c.Returning = false
	case s.Kind == CancelPromotion && in(Following, Stopped), s.Kind == CompletePromotion && in(Promoted), s.Kind == FailOver:
		// The step was made before.
	default:
		return c, refused(wire.PolicyViolation, "The topic %s is in the state %s, which does not allow the step %.20q.", t.Name, c.State, s.Kind)
	}
	return c, nil
}

// appendNewEpochs begins a new leader epoch in each partition, which shuts out the previous writer.
// A partition without a leader gets one with its next election.
func appendNewEpochs(rs []Record, t *Topic) []Record {
	for i := range t.Partitions {
		if leader := t.Partitions[i].Leader; leader != NoLeader {
			rs = append(rs, PartitionChangeRecord{TopicID: t.ID, Number: int32(i), Leader: leader})
		}
	}
	return rs
}
