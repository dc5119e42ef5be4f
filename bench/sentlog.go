package bench

// sentLog records which sequence numbers a producer has used in each partition. Only the producer's
// goroutine writes to it. It is read after that goroutine has ended, apart from backlog.
type sentLog struct {
	producer   int32
	partitions []sentPartition
}

type sentPartition struct {
	next   int64  // sequence of the next record, and the number of records attempted so far
	failed ranges // records without an acknowledgement, which may or may not be in the log
	// backlog is the number of records in the backlog, once it is complete. The sequences of an
	// idempotent producer then begin at 0 again, under a new producer id.
	backlog int64
	dues    dueLog
}

func newSentLogs(producers, partitions int) []*sentLog {
	sentLogs := make([]*sentLog, producers)
	for i := range sentLogs {
		sentLogs[i] = &sentLog{producer: int32(i), partitions: make([]sentPartition, partitions)}
	}
	return sentLogs
}

// reserve returns the first of n new sequence numbers.
func (b *sentLog) reserve(partition int32, n int) (first int64) {
	p := &b.partitions[partition]
	first = p.next
	p.next += int64(n)
	return first
}

// failed notes that n records were not acknowledged.
func (b *sentLog) failed(partition int32, first int64, n int) {
	b.partitions[partition].failed.add(first, first+int64(n))
}
