package bench

// partitioner chooses the partition and the keys of each batch of a producer. Without keys the
// partitions take turns. With keys the first key of a batch decides the partition. The other
// records of the batch get keys of the same partition, with the same distribution.
type partitioner struct {
	keys       *keys
	workload   *workload
	partitions int
	records    int // records in a batch
	turn       int

	stock *keyStock // nil when batches have a single record or no keys
	// order has the partitions in turn if the batches are prepared with their keys.
	order []int32
}

// keyStock holds keys drawn in advance. The producers of a thread share one.
type keyStock struct {
	partitions []partitionKeys
	order      []int32 // partitions in the order in which their keys were drawn
	next       int
}

type partitionKeys struct {
	keys []byte
	next int
}

// stockKeys is the number of keys drawn in advance for batches of several records. They are reused
// in a cycle.
const stockKeys = 1 << 18

// newKeyStock draws the keys. It returns nil when the workload does not need them.
func newKeyStock(s Spec, w *workload) *keyStock {
	if w.keys.None() || s.BatchRecords == 1 {
		return nil
	}
	return drawKeys(s, w)
}

func drawKeys(s Spec, w *workload) *keyStock {
	k := &keyStock{partitions: make([]partitionKeys, s.Partitions), order: make([]int32, stockKeys)}
	var room [keySize]byte
	for i := range k.order {
		key := w.keys.Draw(room[:0], w.random)
		k.order[i] = KeyPartition(key, s.Partitions)
		p := &k.partitions[k.order[i]]
		p.keys = append(p.keys, key...)
	}
	return k
}

func newPartitioner(s Spec, w *workload, stock *keyStock, producer int) *partitioner {
	return &partitioner{keys: w.keys, workload: w, partitions: s.Partitions, records: s.BatchRecords, turn: producer, stock: stock}
}

// next appends the keys of the next batch and returns its partition.
func (d *partitioner) next(keys []byte) (int32, []byte) {
	switch {
	case d.order != nil:
		d.turn++
		return d.order[d.turn%len(d.order)], keys
	case d.keys.None():
		p := int32(d.turn % d.partitions)
		d.turn++
		return p, keys
	case d.records == 1:
		keys = d.keys.Draw(keys, d.workload.random)
		return KeyPartition(keys, d.partitions), keys
	}
	return d.stock.batch(keys, d.records)
}

func (k *keyStock) batch(keys []byte, records int) (int32, []byte) {
	partition := k.order[k.next]
	k.next = (k.next + 1) % len(k.order)
	return partition, k.partitions[partition].take(keys, records)
}

// take appends the next keys of a partition.
func (p *partitionKeys) take(keys []byte, records int) []byte {
	for range records {
		keys = append(keys, p.keys[p.next:p.next+keySize]...)
		p.next = (p.next + keySize) % len(p.keys)
	}
	return keys
}
