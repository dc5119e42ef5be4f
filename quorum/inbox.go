package quorum

// Administration may ask for thousands of records in one decision, and for many such decisions at
// once. The heartbeats of brokers, ISR changes and elections must not wait for all of them. So these
// are decided first, and administration gets a budget in each round. Records that are not applied
// yet count against that budget, because later entries wait for them. An urgent proposal therefore
// waits for at most one large decision.
const (
	roundBudget = 1024 // records
	// leastCost is the cost of a decision with fewer records. So 64 small ones can share a flush.
	leastCost = 16
)

// inbox has the proposals without a decision. Each of its lists is in the order of arrival.
type inbox struct {
	urgent, administrative []proposal
	budget                 int // records that administration may still decide in this round
}

func (b *inbox) add(list []proposal) {
	for _, p := range list {
		if p.administrative {
			b.administrative = append(b.administrative, p)
		} else {
			b.urgent = append(b.urgent, p)
		}
	}
}

func (b *inbox) isEmpty() bool { return len(b.urgent)+len(b.administrative) == 0 }

// next removes the proposal that is to be decided next. It returns false if this round has none left.
func (b *inbox) next() (p proposal, ok bool) {
	list := &b.urgent
	if len(*list) == 0 && b.budget > 0 {
		list = &b.administrative
	}
	if len(*list) == 0 {
		return p, false
	}
	p = (*list)[0]
	(*list)[0] = proposal{}
	*list = (*list)[1:]
	return p, true
}

// charge counts the records of a decision.
func (b *inbox) charge(p proposal, records int) {
	if p.administrative {
		b.budget -= max(records, leastCost)
	}
}

func (b *inbox) takeAll() []proposal {
	all := append(b.urgent, b.administrative...)
	b.urgent, b.administrative = nil, nil
	return all
}

// freshBudget returns the budget of administration for a round that begins now.
func (v *voter) freshBudget() int {
	budget := roundBudget
	for i := 0; i < len(v.decided) && budget > 0; i++ {
		budget -= v.decided[i].records
	}
	return budget
}

// needsAnotherRound reports whether proposals have waited only because the round's budget was used up.
func (v *voter) needsAnotherRound() bool {
	return len(v.inbox.administrative) > 0 && v.inbox.budget <= 0 && v.freshBudget() > 0
}
