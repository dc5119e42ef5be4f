package meta

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/effort"
)

func outsider(id int32, log LogEnd) *candidate {
	r := &candidate{LogEnd: log, id: id, short: log.LostEnd || log.Unreadable}
	r.counted = r.end()
	return r
}

func witness(id int32, log LogEnd) *candidate {
	r := outsider(id, log)
	r.eligible = true
	return r
}

func (r *candidate) asSuspect() *candidate {
	r.suspect, r.intact = true, true
	return r
}

func (r *candidate) asIntact() *candidate {
	r.intact = true
	return r
}

func (r *candidate) asPending() *candidate {
	r.pending = true
	return r
}

// newBallot returns a ballot of three replicas, whose reports have waited for that long. elr adds silent
// replicas to the ELR.
func newBallot(waited int64, elr []int32, logs ...*candidate) *ballot {
	b := &ballot{Partition: &Partition{Replicas: []int32{1, 2, 3}, Leader: NoLeader, LeaderEpoch: 20, ELR: elr}, level: NewestLevel, logs: logs}
	b.silent = b.Replicas
	for _, r := range logs {
		r.waited = waited
		b.silent = minus(b.silent, r.id)
		if r.eligible {
			b.ELR = append(b.ELR, r.id)
		}
		if r.pending {
			b.state.Pending = append(b.state.Pending, r.id)
		}
	}
	return b
}

func (b *ballot) with(change func(*ballot)) *ballot {
	change(b)
	return b
}

func allStart(b *ballot)  { b.starting = b.silent }
func bySetting(b *ballot) { b.unclean = UncleanBySetting }
func byRequest(b *ballot) { b.unclean = UncleanByRequest }

// The rows are those of docs/design/elections.md, each with its border to a later one.
func TestTheCasesOfAnElection(t *testing.T) {
	const long = 10 * recoveryWait
	two, none := []int32{2}, []int32(nil)
	lostEnd := LogEnd{LostEnd: true}
	restarted, proof := wholeLog, lateLog
	restarted.Restarted, proof.CommittedTo = true, 9
	damaged := LogEnd{StoredTo: -1, DamagedTo: 7, HighWatermark: 5, Epochs: wholeLog.Epochs}
	unreadable := LogEnd{Unreadable: true, LastKnownEnd: 9}
	damagedEarly := LogEnd{StoredTo: -1, DamagedTo: 2, Epochs: wholeLog.Epochs}
	manyEpochs := LogEnd{StoredTo: 99}
	for i := range int32(MaxReportedEpochs) {
		manyEpochs.Epochs = append(manyEpochs.Epochs, EpochEnd{MaxReportedEpochs - i, 99 - int64(i)})
	}
	waits := func(reason ElectionReason, awaited ...int32) string { return fmt.Sprint(reason, awaited) }
	for name, row := range map[string]struct {
		b    *ballot
		want string
	}{
		"no eligible replica":             {newBallot(long, two, outsider(3, wholeLog)), waits(NoEligibleReplica, 2)},
		"a witness starts":                {newBallot(longWait-1, two, witness(1, wholeLog)).with(allStart), waits(ReplicaStarting, 2, 3)},
		"it starts for too long":          {newBallot(longWait, two, witness(1, wholeLog)).with(allStart), "best_log 1"},
		"any replica beside suspects":     {newBallot(leadWait, none, witness(1, wholeLog).asSuspect(), witness(2, lateLog)).with(allStart), waits(ReplicaStarting, 3)},
		"a witness is absent":             {newBallot(0, two, witness(1, wholeLog)), waits(OthersMayReturn, 2)},
		"it stays absent":                 {newBallot(leadWait, two, witness(1, wholeLog)), "best_log 1"},
		"another replica starts":          {newBallot(0, none, witness(1, wholeLog)).with(allStart), waits(OthersMayReturn, 2, 3)},
		"no other is expected":            {newBallot(0, none, witness(1, wholeLog)), "best_log 1"},
		"two sure copies":                 {newBallot(0, []int32{3}, witness(1, lateLog), witness(2, wholeLog)).with(allStart), "best_log 2"},
		"a pending replica starts":        {newBallot(0, none, witness(1, lateLog), witness(2, wholeLog)).with(allStart).with(func(b *ballot) { b.state.Pending = b.silent }), waits(OthersMayReturn, 3)},
		"only a short log":                {newBallot(long, two, witness(1, lostEnd), outsider(3, lateLog)), waits(OnlyShortLogs, 2)},
		"only a short log, and all there": {newBallot(0, none, witness(1, lostEnd), outsider(2, wholeLog), outsider(3, lateLog)), "best_log 2"},
		"a lone suspect":                  {newBallot(long, two, witness(1, lateLog).asSuspect()), waits(WitnessMayBeLate, 2, 3)},
		"with a wiped replica":            {newBallot(long, two, witness(1, lateLog).asSuspect(), outsider(3, LogEnd{})), waits(WitnessMayBeLate, 2)},
		"with an intact replica":          {newBallot(leadWait, two, witness(1, lateLog).asSuspect(), outsider(3, wholeLog).asIntact()), "best_log 3"},
		"with an unverified gap":          {newBallot(long, two, witness(1, lateLog).asSuspect(), outsider(3, withUnverifiedGap(5, wholeLog)).asIntact()), waits(WitnessMayBeLate, 2)},
		"with a damaged replica":          {newBallot(long, two, witness(1, lateLog).asSuspect(), outsider(3, damaged).asIntact()), waits(WitnessMayBeLate, 2)},
		"with a damaged suspect":          {newBallot(long, two, witness(1, damaged).asSuspect(), witness(3, lateLog).asSuspect()), waits(WitnessMayBeLate, 2)},
		"with a damaged sure copy":        {newBallot(leadWait, two, witness(1, damaged), witness(3, lateLog).asSuspect()), "best_log 1"},
		"with damage in old records":      {newBallot(leadWait, two, witness(1, damagedEarly).asSuspect(), witness(3, lateLog).asSuspect()), "best_log 1"},
		"with a corrupt epoch":            {newBallot(long, two, witness(1, logOf(64, 5, 0, 4)).asSuspect(), outsider(3, wholeLog).asIntact()), waits(WitnessMayBeLate, 2)},
		"with too many epochs":            {newBallot(long, two, witness(1, lateLog).asSuspect(), outsider(3, manyEpochs).asIntact()), waits(WitnessMayBeLate, 2)},
		"unclean beside a gap":            {newBallot(long, two, witness(1, withUnverifiedGap(5, logOf(0, 900))).asSuspect(), outsider(3, wholeLog)).with(byRequest), "loss_allowed 3 unclean"},
		"damage that nobody can repair":   {newBallot(0, none, witness(1, damaged).asSuspect(), witness(2, lateLog).asSuspect(), outsider(3, logOf(1, 8, 0, 4)).asIntact()), "best_log 2"},
		"two suspects":                    {newBallot(leadWait, two, witness(1, lateLog).asSuspect(), witness(3, wholeLog).asSuspect()), "best_log 3"},
		"the second one is new":           {newBallot(long, two, witness(1, lateLog).asSuspect(), witness(3, wholeLog).asSuspect()).with(func(b *ballot) { b.logs[1].waited = 0 }), waits(OthersMayReturn, 2)},
		"a proven loss":                   {newBallot(long, two, witness(1, proof).asSuspect(), witness(3, lateLog)), waits(LacksCommitted, 2)},
		"an unreadable log":               {newBallot(long, none, witness(1, unreadable), outsider(2, lateLog), outsider(3, lateLog)), waits(AwaitsRepair, 1)},
		"beside a sure copy":              {newBallot(0, none, witness(1, unreadable), witness(2, lateLog), outsider(3, lateLog)), "best_log 2"},
		"a loss, and an unreadable log":   {newBallot(long, none, witness(1, proof), outsider(2, unreadable), outsider(3, LogEnd{})), waits(AwaitsRepair, 2)},
		"a proven loss on all":            {newBallot(0, none, witness(1, proof).asSuspect(), witness(2, lateLog), outsider(3, LogEnd{})), "lost_everywhere 1 unclean"},
		"unclean, and a replica starts":   {newBallot(recoveryWait-1, two, outsider(3, wholeLog)).with(byRequest).with(allStart), waits(ReplicaStarting, 1, 2)},
		"unclean after that wait":         {newBallot(recoveryWait, two, outsider(3, wholeLog)).with(byRequest).with(allStart), "loss_allowed 3 unclean"},
		"unclean after a restart":         {newBallot(0, two, outsider(3, restarted)).with(bySetting), waits(OthersMayReturn, 1, 2)},
		"unclean without a restart":       {newBallot(0, two, outsider(3, wholeLog)).with(bySetting), "loss_allowed 3 unclean"},
		"unclean on request":              {newBallot(0, two, outsider(3, restarted)).with(byRequest), "loss_allowed 3 unclean"},
		"unclean is not needed":           {newBallot(0, two, witness(1, wholeLog)).with(byRequest), waits(OthersMayReturn, 2)},
	} {
		v := row.b.decide()
		got := waits(v.reason, v.awaited...)
		if v.leader != nil {
			got = fmt.Sprint(v.reason, " ", v.leader.id)
		}
		if v.unclean {
			got += " unclean"
		}
		if got != row.want {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}

// Broker 1 leads, and the witness 2 and broker 3 are pending.
func TestTheCasesOfAProvisionalLeader(t *testing.T) {
	review := func(waited int64, change func(*ballot), logs ...*candidate) string {
		b := newBallot(waited, []int32{2}, append(logs, witness(1, lateLog))...)
		b.Leader, b.state = 1, Comparison{Pending: []int32{2, 3}, RefusesProducers: true}
		x, isDeposed := b.with(change).review()
		return fmt.Sprint(isDeposed, x.Pending, x.RefusesProducers)
	}
	asIs := func(*ballot) {}
	substitute := func(b *ballot) { b.state.Substitute = true }
	lateSubstitute := func(b *ballot) { b.state.Substitute, b.AllowsLate = true, true }
	same := func() *candidate { return outsider(3, lateLog).asPending() }
	const deposed, waits = "true [2 3] true", "false [2 3] true"
	const oneFollows, allFollow = "false [2] false", "false [] false"
	for name, row := range map[string][2]string{
		"a better witness":           {review(0, asIs, witness(2, wholeLog).asPending()), deposed},
		"a continued log":            {review(0, asIs, outsider(3, wholeLog).asPending()), deposed},
		"only a later epoch":         {review(0, asIs, outsider(3, logOf(1, 9, 0, 4)).asPending()), waits},
		"an equal witness":           {review(0, asIs, witness(2, lateLog).asPending()), allFollow},
		"a short eligible replica":   {review(0, asIs, witness(2, LogEnd{LostEnd: true}).asPending()), "false [3] false"},
		"an absent witness":          {review(commitWait-1, asIs, same()), waits},
		"after that wait":            {review(commitWait, asIs, same()), oneFollows},
		"a substitute":               {review(longWait-1, substitute, same()), waits},
		"after its wait":             {review(longWait, substitute, same()), oneFollows},
		"that of a late witness":     {review(commitWait, lateSubstitute, same()), oneFollows},
		"a starting witness":         {review(recoveryWait-1, allStart, same()), waits},
		"after the wait for it":      {review(recoveryWait, allStart, same()), oneFollows},
		"no replica that can follow": {review(commitWait, asIs), "false [2 3] false"},
	} {
		if row[0] != row[1] {
			t.Errorf("%s: got %s, want %s", name, row[0], row[1])
		}
	}
}

func randomCandidate(r *rand.Rand, id int32) *candidate {
	rarely := func() bool { return r.IntN(6) == 0 }
	log := LogEnd{Start: r.Int64N(2), LostEnd: rarely(), Unreadable: r.IntN(12) == 0}
	for epoch, end := r.Int32N(24), 2+r.Int64N(8); epoch >= 0 && end > log.Start && !log.Unreadable; epoch -= 1 + r.Int32N(6) {
		log.Epochs = append(log.Epochs, EpochEnd{epoch, end})
		log.StoredTo = log.Epochs[0].End
		end -= 1 + r.Int64N(4)
	}
	log.HighWatermark = r.Int64N(log.StoredTo + 1)
	if rarely() {
		log.Unverified = r.Int64N(log.StoredTo + 1)
	}
	if rarely() {
		log.StoredTo, log.DamagedTo = -1, r.Int64N(log.StoredTo+1)
	}
	c := witness(id, log)
	c.counted = c.endBefore(16)
	c.suspect, c.intact = rarely(), rarely()
	c.pending = rarely()
	c.full, c.demoted = rarely(), rarely()
	return c
}

func TestTheOrderOfLogsIsAnOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(effort.Seed(t), 0))
	for range effort.Pick(20_000, 1_000_000) {
		logs := candidates{randomCandidate(r, 1), randomCandidate(r, 2), randomCandidate(r, 3)}
		x, y := logs[0], logs[1]
		z := logs[2]
		if compareLogs(x, y) != -compareLogs(y, x) || (compareLogs(x, y) >= 0 && compareLogs(y, z) >= 0 && compareLogs(x, z) < 0) {
			t.Fatalf("these are not ordered: %+v, %+v, %+v", x, y, z)
		}
		b := newBallot(0, nil, logs...)
		b.LastUncleanEpoch, b.state.Substitute = r.Int32N(3), r.IntN(4) == 0
		best := b.best(logs)
		r.Shuffle(len(logs), func(i, j int) { logs[i], logs[j] = logs[j], logs[i] })
		if other := b.best(logs); compareLogs(best, other) != 0 {
			t.Fatalf("with the exceptions, the order of the replicas decides between %+v and %+v: %+v, %+v, %+v", best, other, x, y, z)
		}
	}
}

// Broker 2 has the most records, and is the absent witness.
func TestComparisonsOfEarlierReleasesAreResolved(t *testing.T) {
	text, err := os.ReadFile("testdata/comparisons-of-releases.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range slices.Collect(strings.Lines(string(text)))[1:] {
		words := strings.Fields(line)
		for _, raises := range []bool{false, true} {
			t.Run(fmt.Sprint(words[:2], raises), func(t *testing.T) {
				c := newCompared(t, NewestLevel, 2)
				snapshot, err := hex.DecodeString(words[2])
				if err == nil {
					c.im, err = DecodeSnapshot(snapshot)
				}
				if err != nil || c.partition().Comparison == nil {
					t.Fatal(err, c.im)
				}
				if raises {
					c.apply(raiseTo(c.im, NewestLevel), nil)
				}
				c.crash(2)
				c.logs = map[int32]LogEnd{1: lateLog, 3: lateLog}
				if words[1] == "late" { // nothing says that broker 3 is intact
					c.passAllLimits()
					c.expect(NoLeader)
				}
				c.start(2, wholeLog)
				c.expect(2)
				c.join(1)
				c.join(3)
				if p := c.partition(); len(p.ISR) != 3 || p.Comparison != nil {
					t.Errorf("the comparison has not ended: %v", p)
				}
			})
		}
	}
}

func TestOnlyAHighWatermarkShowsThatALogExtendsAnEmptiedWitness(t *testing.T) {
	for highWatermark, want := range map[int64]int32{37: 1, 38: 2} {
		longer := logOf(0, 66)
		longer.HighWatermark = highWatermark
		b := newBallot(leadWait, nil, witness(1, LogEnd{Start: 38, HighWatermark: 38, StoredTo: 38}), outsider(2, longer))
		if v := b.decide(); v.leader == nil || v.leader.id != want {
			t.Errorf("with the high watermark %d the verdict is %+v, want broker %d", highWatermark, v, want)
		}
	}
}
