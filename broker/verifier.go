package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/txn"
	"github.com/millrace/millrace/wire"
)

// A partition accepts the first batch of a transaction only after the transaction coordinator has
// confirmed that the partition belongs to the transaction (KIP-890). Otherwise a late request could
// begin a transaction that nobody ends. Newer clients do not add partitions themselves, so the same
// question adds them.

// txnRules say what a transactional request means for the transaction of its producer. They depend
// on the version of the request.
type txnRules uint8

const (
	// txnAdds adds the partitions to the transaction: Produce 12 and TxnOffsetCommit 5, and later.
	txnAdds txnRules = iota
	// txnVerifies expects the partitions in the transaction: Produce 11, TxnOffsetCommit 4.
	txnVerifies
	// txnVerifiesOld is txnVerifies for clients that do not know TRANSACTION_ABORTABLE.
	txnVerifiesOld
)

// txnQuestion asks the coordinator of a transactional id whether partitions belong to the open
// transaction of a producer, or adds them.
type txnQuestion struct {
	TransactionalID string // the strings must stay valid until Done
	ProducerID      int64
	ProducerEpoch   int16
	Rules           txnRules
	Topics          []txn.TopicPartitions
	// Done gets an error code for each partition, in the order of Topics. They are those for the
	// client of a Produce request. It is called once, on any goroutine, and must not block.
	Done func(codes []wire.Code)

	began time.Time // time of the first question
}

// Limits of one request to another coordinator.
const (
	questionsAtOnce     = 1000
	questionBytesAtOnce = 1 << 20
)

// verifier asks transaction coordinators.
type verifier struct {
	n *Node
	// Times for the end of the last transaction of a producer, before the client gets
	// CONCURRENT_TRANSACTIONS. The coordinator waits for patience, because requests of other
	// producers may wait behind this one. Then it is asked again, until within is over.
	patience, within time.Duration

	failed atomic.Int64 // partitions that were not confirmed

	mu    sync.Mutex
	nodes map[int32]*nodeQuestions
}

// nodeQuestions are the questions for the coordinators on another node. One request at a time is
// under way. The next one has all questions that came meanwhile.
type nodeQuestions struct {
	waiting []*txnQuestion
	asked   bool
}

func newVerifier(n *Node) *verifier {
	v := &verifier{n: n, nodes: map[int32]*nodeQuestions{}}
	v.patience = n.config.Duration("add.partitions.to.txn.retry.backoff.ms")
	v.within = n.config.Duration("add.partitions.to.txn.retry.backoff.max.ms")
	return v
}

// askTxn asks the coordinator, on this node or on another one. It never blocks.
func (n *Node) askTxn(q *txnQuestion) { n.verifier.ask(q) }

func (v *verifier) ask(q *txnQuestion) {
	if q.Rules != txnAdds && v.n.limits.unverified.Load() {
		q.Done(sameCode(q.Topics, wire.None))
		return
	}
	if q.began.IsZero() {
		q.began = time.Now()
	}
	im := v.n.image()
	leader := meta.NoLeader
	if t := im.TopicByName(meta.TransactionsTopic); t != nil {
		leader = t.Partition(coord.Partition(q.TransactionalID, int32(len(t.Partitions)))).Leader
	}
	switch leader {
	case meta.NoLeader:
		v.answer(q, sameCode(q.Topics, wire.CoordinatorNotAvailable))
	case v.n.id:
		v.n.decideQuestion(q, func(codes []wire.Code) { v.answer(q, codes) })
	default:
		v.mu.Lock()
		on := v.nodes[leader]
		if on == nil {
			on = &nodeQuestions{}
			v.nodes[leader] = on
		}
		on.waiting = append(on.waiting, q)
		first := !on.asked
		on.asked = true
		v.mu.Unlock()
		if first {
			v.askNode(leader, on)
		}
	}
}

// decideQuestion lets the coordinator on this node decide.
func (n *Node) decideQuestion(q *txnQuestion, done func(codes []wire.Code)) {
	r := &txn.PartitionsRequest{Version: 5, TransactionalID: q.TransactionalID, ProducerID: q.ProducerID, ProducerEpoch: q.ProducerEpoch, Topics: q.Topics}
	if q.Rules == txnAdds {
		n.submitAfterPendingTxn(q.TransactionalID, q.bytes(), n.verifier.patience, func(s *txn.Shard, now int64) wire.Code { return s.AddPartitions(now, r) }, func(code wire.Code) {
			done(sameCode(q.Topics, code))
		})
		return
	}
	var codes []wire.Code
	n.askTransactions(q.TransactionalID, q.bytes(), func(s *txn.Shard, _ int64) { codes = s.Verify(r) }, func(code wire.Code) {
		if code != wire.None {
			codes = sameCode(q.Topics, code)
		}
		done(codes)
	})
}

// bytes returns the approximate size of the question in a request.
func (q *txnQuestion) bytes() int {
	n := 32 + len(q.TransactionalID)
	for i := range q.Topics {
		n += 8 + len(q.Topics[i].Topic) + 4*len(q.Topics[i].Partitions)
	}
	return n
}

// askNode sends the waiting questions to another node.
func (v *verifier) askNode(node int32, on *nodeQuestions) {
	v.mu.Lock()
	count, bytes := 0, 0
	for count < min(len(on.waiting), questionsAtOnce) && (count == 0 || bytes < questionBytesAtOnce) {
		bytes += on.waiting[count].bytes()
		count++
	}
	some := on.waiting[:count:count]
	if on.waiting = on.waiting[count:]; len(on.waiting) == 0 {
		on.waiting = nil
	}
	on.asked = count > 0
	v.mu.Unlock()
	if count == 0 {
		return
	}
	answered := func(response []byte) {
		resp := new(wire.AddPartitionsToTxnResponse)
		body := nodeResponse(response)
		valid := body != nil && resp.Decode(5, body) == nil && resp.ErrorCode == wire.None && len(resp.Transactions) == len(some)
		for i, q := range some {
			codes := sameCode(q.Topics, wire.NetworkException)
			if valid {
				readAnswer(&resp.Transactions[i], q, codes)
			}
			v.answer(q, codes)
		}
		v.askNode(node, on)
	}
	if !v.n.member.AskCoordinator(node, questionFrame(some), answered) {
		answered(nil)
	}
}

// questionFrame returns the request with the questions.
func questionFrame(qs []*txnQuestion) []byte {
	req := &wire.AddPartitionsToTxnRequest{Transactions: make([]wire.AddPartitionsToTxnRequestTransaction, len(qs))}
	for i, q := range qs {
		t := &req.Transactions[i]
		t.TransactionalID, t.ProducerID, t.ProducerEpoch, t.VerifyOnly = q.TransactionalID, q.ProducerID, q.ProducerEpoch, q.Rules != txnAdds
		for _, topic := range q.Topics {
			t.Topics = append(t.Topics, wire.AddPartitionsToTxnRequestTopic{Name: topic.Topic, Partitions: topic.Partitions})
		}
	}
	return req.Append(5, nodeRequest(wire.KeyAddPartitionsToTxn, 5))
}

// readAnswer sets the codes of a question. The response has the order of the request.
func readAnswer(t *wire.AddPartitionsToTxnResponseTransaction, q *txnQuestion, codes []wire.Code) {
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

// answer gives the client's codes to the request, or asks again. While the last transaction of a
// producer ends, its next one has to wait, and these clients do not expect an error.
func (v *verifier) answer(q *txnQuestion, codes []wire.Code) {
	if q.Rules == txnAdds && len(codes) > 0 && codes[0] == wire.ConcurrentTransactions && time.Since(q.began) < v.within {
		v.ask(q)
		return
	}
	for i, code := range codes {
		if code != wire.None {
			v.failed.Add(1)
		}
		codes[i] = q.Rules.forClient(code)
	}
	q.Done(codes)
}

// forClient returns the code that the client of a Produce request gets.
func (r txnRules) forClient(code wire.Code) wire.Code {
	switch code {
	case wire.ProducerFenced:
		return wire.InvalidProducerEpoch // after which clients abort their transaction
	case wire.TransactionAbortable:
		if r == txnVerifiesOld {
			return wire.InvalidTxnState
		}
	case wire.ConcurrentTransactions:
		if r != txnAdds {
			return wire.NotEnoughReplicas
		}
	case wire.CoordinatorLoadInProgress, wire.CoordinatorNotAvailable, wire.NotCoordinator, wire.NetworkException, wire.OperationNotAttempted:
		return wire.NotEnoughReplicas // the client repeats the request
	}
	return code
}
