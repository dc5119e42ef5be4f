package coord

import "sync/atomic"

// shardMemory has the bytes of a shard's active state, for readers on other goroutines.
type shardMemory struct {
	state   atomic.Int64 // groups and members, transactional ids, or share states
	offsets atomic.Int64
}

func (m *shardMemory) set(state, offsets int) {
	m.state.Store(int64(state))
	m.offsets.Store(int64(offsets))
}

// StateBytes returns the memory of each loaded partition, without committed offsets.
func (r *runner) StateBytes() map[int32]int64 {
	return r.byPartition(func(m *shardMemory) int64 { return m.state.Load() })
}

// OffsetBytes returns the memory of the committed offsets in each loaded partition.
func (g *Groups) OffsetBytes() map[int32]int64 {
	return g.byPartition(func(m *shardMemory) int64 { return m.offsets.Load() })
}

func (r *runner) byPartition(bytes func(*shardMemory) int64) map[int32]int64 {
	all := map[int32]int64{}
	for _, s := range r.all() {
		all[s.partition.Index] = bytes(&s.memory)
	}
	return all
}
