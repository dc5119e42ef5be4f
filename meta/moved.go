package meta

import "slices"

// MoveReplicas decides on replicas that a running broker has moved to other directories. A replica
// leaves the ISR if its new directory has failed before this decision, or is missing.
func MoveReplicas(im *Image, broker int32, found []Found, rules *Rules) ([]Record, error) {
	rs := FindReplicas(im, broker, found)
	b := im.Broker(broker)
	if b == nil || !slices.ContainsFunc(found, func(f Found) bool { return !slices.Contains(b.Directories, f.Directory) }) {
		return rs, nil
	}
	next, err := im.Apply(rs, im.index+1)
	if err != nil {
		return nil, err
	}
	offline := func(p *Partition) bool { return contains(p.ISR, broker) && next.Offline(p, broker) }
	return append(rs, next.sweep(rules, noLimit, offline, leaveISR(next, broker))...), nil
}
