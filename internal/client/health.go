package client

// PartitionHealth lists the partitions with problems, and the moves. An offline partition is in no
// other list of problems.
type PartitionHealth struct {
	Offline, UnderMinISR, UnderReplicated []PartitionName
	Moving                                []Move
}

// AssessPartitions finds the problems of partitions. minISR has min.insync.replicas by topic, and a
// topic that is missing there has no minimum.
func AssessPartitions(all []PartitionState, minISR map[string]int) (h PartitionHealth) {
	for i := range all {
		p := &all[i]
		if p.Move != nil {
			h.Moving = append(h.Moving, *p.Move)
		}
		if p.Offline() {
			h.Offline = append(h.Offline, p.PartitionName)
			continue
		}
		if p.UnderMinISR(minISR[p.Topic]) {
			h.UnderMinISR = append(h.UnderMinISR, p.PartitionName)
		}
		if p.UnderReplicated() {
			h.UnderReplicated = append(h.UnderReplicated, p.PartitionName)
		}
	}
	return h
}
