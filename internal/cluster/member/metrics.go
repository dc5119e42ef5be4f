package member

// UncleanElections returns how many partitions have got an unclean leader while this node was the
// controller. Each election is counted by one node, so the sum over all nodes is the total.
func (m *Member) UncleanElections() int64 { return m.uncleanElections.Load() }
