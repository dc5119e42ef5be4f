package txnlink

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// A partition accepts the first batch of a transaction only after the transaction coordinator has
// confirmed that the partition belongs to the transaction (KIP-890). Otherwise a late request could
// begin a transaction that never ends. Newer clients do not add partitions themselves, so the same
// question adds them.

// Rules say what a transactional request means for the transaction of its producer. They depend
// on the version of the request.
type Rules uint8

const (
	// Adds adds the partitions to the transaction: Produce 12 and TxnOffsetCommit 5, and later.
	Adds Rules = iota
	// Verifies expects the partitions in the transaction: Produce 11, TxnOffsetCommit 4.
	Verifies
	// VerifiesOld is Verifies for clients that do not know TRANSACTION_ABORTABLE.
	VerifiesOld
)

// A Question asks the coordinator of a transactional id whether partitions belong to the open
// transaction of a producer, or adds them.
type Question struct {
	TransactionalID string // the strings must stay valid until Done
	ProducerID      int64
	ProducerEpoch   int16
	Rules           Rules
	Topics          []txn.TopicPartitions
	// Done gets an error code for each partition, in the order of Topics. They are those for the
	// client of a Produce request. It is called once, on any goroutine, and must not block.
	Done func(codes []wire.Code)

	began time.Time // time of the first question
}

// questionsAtOnce is the largest number of questions in one request.
const questionsAtOnce = 1000

// A question that meets a change of the coordinator is repeated, because that change normally takes
// milliseconds. After an error, franz-go would wait up to 5 s for its next metadata refresh.
const (
	coordinatorMoveWait  = time.Second
	coordinatorMovePause = 10 * time.Millisecond
)

// Verify sends a question to the coordinator of its transactional id, on this node or on another
// one. It never blocks.
func (l *Link) Verify(q *Question) {
	if q.Rules != Adds && l.o.Unverified() {
		q.Done(SameCode(q.Topics, wire.None))
		return
	}
	if q.began.IsZero() {
		q.began = time.Now()
	}
	im := l.o.Image()
	leader := meta.NoLeader
	if t := im.TopicByName(meta.TransactionsTopic); t != nil {
		leader = t.Partition(coord.Partition(q.TransactionalID, int32(len(t.Partitions)))).Leader
	}
	switch leader {
	case meta.NoLeader:
		l.respond(q, SameCode(q.Topics, wire.CoordinatorNotAvailable))
	case l.o.NodeID:
		l.o.Decide(q, func(codes []wire.Code) { l.respond(q, codes) })
	default:
		l.questions.add(leader, q)
	}
}

// Bytes returns the approximate size of the question in a request.
func (q *Question) Bytes() int {
	n := 32 + len(q.TransactionalID)
	for i := range q.Topics {
		n += 8 + len(q.Topics[i].Topic) + 4*len(q.Topics[i].Partitions)
	}
	return n
}

// onQuestionsResponse passes the response of another node to the questions of its request.
func (l *Link) onQuestionsResponse(qs []*Question, response []byte) {
	resp := new(wire.AddPartitionsToTxnResponse)
	valid := resp.Decode(nodecall.AddPartitionsToTxn.Version, response) == nil && resp.ErrorCode == wire.None && len(resp.Transactions) == len(qs)
	for i, q := range qs {
		codes := SameCode(q.Topics, wire.NetworkException)
		if valid {
			readCodes(&resp.Transactions[i], q, codes)
		}
		l.respond(q, codes)
	}
}

// questionsBody returns the request with the questions.
func questionsBody(qs []*Question) []byte {
	req := &wire.AddPartitionsToTxnRequest{Transactions: make([]wire.AddPartitionsToTxnRequestTransaction, len(qs))}
	for i, q := range qs {
		t := &req.Transactions[i]
		t.TransactionalID = q.TransactionalID
		t.ProducerID = q.ProducerID
		t.ProducerEpoch = q.ProducerEpoch
		t.VerifyOnly = q.Rules != Adds
		for _, topic := range q.Topics {
			t.Topics = append(t.Topics, wire.AddPartitionsToTxnRequestTopic{Name: topic.Topic, Partitions: topic.Partitions})
		}
	}
	return req.Append(nodecall.AddPartitionsToTxn.Version, nil)
}

// readCodes sets the codes of a question. The response has the order of the request.
func readCodes(t *wire.AddPartitionsToTxnResponseTransaction, q *Question, codes []wire.Code) {
	i := 0
	for _, topic := range t.Topics {
		for _, p := range topic.Partitions {
			if i < len(codes) {
				codes[i] = p.ErrorCode
			}
			i++
		}
	}
}

// respond gives the client's codes to the request, or asks again. While the last transaction of a
// producer ends, its next one has to wait, and these clients do not expect an error.
func (l *Link) respond(q *Question, codes []wire.Code) {
	if q.Rules == Adds && len(codes) > 0 && codes[0] == wire.ConcurrentTransactions && time.Since(q.began) < l.o.RetryFor {
		l.Verify(q)
		return
	}
	moves := len(codes) > 0 && (codes[0] == wire.NotCoordinator || codes[0] == wire.CoordinatorLoadInProgress)
	if moves && time.Since(q.began) < coordinatorMoveWait {
		time.AfterFunc(coordinatorMovePause, func() { l.Verify(q) })
		return
	}
	for i, code := range codes {
		if code != wire.None {
			l.failed.Add(1)
		}
		codes[i] = q.Rules.forClient(code)
	}
	q.Done(codes)
}

// forClient returns the code that the client of a Produce request gets.
func (r Rules) forClient(code wire.Code) wire.Code {
	switch code {
	case wire.ProducerFenced:
		return wire.InvalidProducerEpoch // clients abort their transaction after this error
	case wire.TransactionAbortable:
		if r == VerifiesOld {
			return wire.InvalidTxnState
		}
	case wire.ConcurrentTransactions:
		if r != Adds {
			return wire.NotEnoughReplicas
		}
	case wire.CoordinatorLoadInProgress, wire.CoordinatorNotAvailable, wire.NotCoordinator, wire.NetworkException, wire.OperationNotAttempted:
		return wire.NotEnoughReplicas // the client repeats the request
	}
	return code
}

// SameCode returns the same code for each partition.
func SameCode(topics []txn.TopicPartitions, code wire.Code) []wire.Code {
	n := 0
	for i := range topics {
		n += len(topics[i].Partitions)
	}
	return slices.Repeat([]wire.Code{code}, n)
}

// Decide lets the coordinator on this node respond to the question. patience is the longest wait
// for the end of the producer's last transaction.
func (q *Question) Decide(c *coord.Transactions, patience time.Duration, done func(codes []wire.Code)) {
	r := &txn.PartitionsRequest{Version: 5, TransactionalID: q.TransactionalID, ProducerID: q.ProducerID, ProducerEpoch: q.ProducerEpoch, Topics: q.Topics}
	if q.Rules == Adds {
		add := func(s *txn.Shard, now int64) wire.Code { return s.AddPartitions(now, r) }
		c.SubmitAfterPending(q.TransactionalID, q.Bytes(), patience, add, func(code wire.Code) { done(SameCode(q.Topics, code)) })
		return
	}
	var codes []wire.Code
	c.Submit(q.TransactionalID, coord.TxnTask(q.Bytes(), func(s *txn.Shard, _ int64) { codes = s.Verify(r) }, func(code wire.Code) {
		if code != wire.None {
			codes = SameCode(q.Topics, code)
		}
		done(codes)
	}))
}
