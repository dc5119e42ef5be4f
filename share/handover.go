package share

import "slices"

// A delivery is stored before its records are sent. A leader that stops or hands its partition over
// ends the locks through no fault of their records, so it takes these deliveries back. Its last
// write has the locked records in the state Acquired, which no other write uses:
//
//	stored: 5-9 available x2   write: 5-9 acquired x2   stored: 5-9 available x1
//
// The write names the count that it takes back, so its repetition changes nothing.

// HandOver returns the last write of a leader that gives the partition up. It has the changes that
// are not durable, and takes back the deliveries of the locked records. ok is false if there is
// nothing to write. No write may be in progress, and the partition is not used afterwards.
func (p *Partition) HandOver() (change State, ok bool) {
	change = p.emptyChange()
	for i := range p.spans {
		if s := &p.spans[i]; s.State == Acquired || s.version > p.durable {
			change.Ranges = appendRange(change.Ranges, s.Range)
		}
	}
	return change, p.counts.Acquired > 0 || p.version > p.durable
}

// cutAcquired divides the ranges of a write into the deliveries that it takes back, and the rest.
func cutAcquired(ranges []Range) (acquired, rest []Range) {
	if !slices.ContainsFunc(ranges, func(r Range) bool { return r.State == Acquired }) {
		return nil, ranges
	}
	for _, r := range ranges {
		if r.State == Acquired {
			acquired = append(acquired, r)
		} else {
			rest = append(rest, r)
		}
	}
	return Merge(nil, acquired, 0), rest
}

// takeBack returns stored ranges without the deliveries in acquired. Both are results of Merge.
func takeBack(stored, acquired []Range) []Range {
	var out []Range
	for _, r := range stored {
		for r.First <= r.Last {
			piece := r
			switch acquired = dropBelow(acquired, r.First); {
			case len(acquired) == 0:
			case acquired[0].First > r.First:
				piece.Last = min(r.Last, acquired[0].First-1)
			default:
				piece.Last = min(r.Last, acquired[0].Last)
				if r.State == Available && r.Deliveries > 0 && r.Deliveries == acquired[0].Deliveries {
					piece.Deliveries--
				}
			}
			if piece.State != Available || piece.Deliveries > 0 { // otherwise it was never delivered
				out = appendRange(out, piece)
			}
			r.First = piece.Last + 1
		}
	}
	return slices.Clip(out)
}
