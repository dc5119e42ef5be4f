package share

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/wire"
)

var defaults = Settings{LockMs: 30_000, DeliveryLimit: 5, MaxLocks: 100, Renewable: true}

// batchesOf returns a log with count batches of size records each.
func batchesOf(count, size int64) (log []Batch) {
	for i := range count {
		log = append(log, Batch{First: i * size, Last: (i+1)*size - 1, Bytes: 100})
	}
	return log
}

// fetch acquires records as the leader does: it reads the log from the offset of Next.
func fetch(p *Partition, now int64, log []Batch, d Demand) Delivery {
	for {
		next, ok := p.Next()
		at := slices.IndexFunc(log, func(b Batch) bool { return b.Last >= next })
		if !ok || at < 0 {
			return Delivery{}
		}
		if got := p.Acquire(now, d, slices.Values(log[at:])); got.Records > 0 {
			return got
		}
		if after, _ := p.Next(); after == next {
			panic("a fetch has neither acquired nor archived records: " + p.String())
		}
	}
}

func expect(t *testing.T, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Fatalf("got  %s\nwant %s", text, want)
	}
}

func ack(t *testing.T, p *Partition, member string, first, last int64, types ...int8) {
	t.Helper()
	if _, err := p.Acknowledge(0, member, []Ack{{first, last, types}}); err != nil {
		t.Fatalf("acknowledging %d-%d of %s: %v", first, last, p, err)
	}
}

// written takes the next write and reports it as durable.
func written(p *Partition) string {
	change, ok := p.TakeWrite()
	if !ok {
		return "no write"
	}
	p.Written()
	return fmt.Sprintf("start=%d complete=%d %v", change.Start, change.Complete, change.Ranges)
}

func TestAFetchGetsWholeBatchesUnlessItIsExact(t *testing.T) {
	p, log := Load(State{}, 0, defaults), batchesOf(5, 10)
	expect(t, fetch(p, 0, log, Demand{"a", 15, false}), "{[0-19 acquired x1] 20 0 200}")
	expect(t, fetch(p, 0, log, Demand{"b", 15, true}), "{[20-34 acquired x1] 15 0 200}")
	expect(t, fetch(p, 0, log, Demand{"c", 1, false}), "{[35-39 acquired x1] 5 0 100}")
	expect(t, p, "[0,40) 0-19 acquired x1 by a, 20-34 acquired x1 by b, 35-39 acquired x1 by c")
}

func TestEachTypeOfAcknowledgement(t *testing.T) {
	p := Load(State{}, 0, defaults)
	fetch(p, 0, batchesOf(1, 7), Demand{"a", 10, false})
	expect(t, written(p), "start=0 complete=0 [0-6 available x1]")
	tally, err := p.Acknowledge(20_000, "a", []Ack{{0, 5, []int8{AckAccept, AckRelease, AckReject, AckGap, AckRenew, AckAccept}}})
	expect(t, fmt.Sprint(tally, err), "[1 2 1 1 1] <nil>")
	expect(t, written(p), "start=1 complete=3 [2-3 archived x1 5-5 acknowledged x1]")
	expect(t, p.Expire(29_999), "0")
	expect(t, p.Expire(30_000), "1")
	expect(t, p, "[1,7) 1-1 available x1, 2-3 archived x1, 4-4 acquired x1 by a, 5-5 acknowledged x1, 6-6 available x1")
	expect(t, p.Deadline(), "50000")
	expect(t, written(p), "no write") // the delivery counts are stored already
}

func TestARefusedAcknowledgementChangesNothing(t *testing.T) {
	settings := defaults
	settings.Renewable = false
	p, log := Load(State{Start: 10}, 0, settings), batchesOf(3, 10)
	if _, err := p.Acknowledge(0, "a", []Ack{{10, 10, []int8{AckAccept}}}); err != ErrNotDelivered {
		t.Errorf("before the first fetch: %v", err)
	}
	fetch(p, 0, log, Demand{"a", 10, false})
	fetch(p, 0, log, Demand{"b", 10, false})
	before := p.String()
	for _, c := range []struct {
		second Ack
		want   wire.Code
	}{
		{Ack{15, 20, []int8{AckAccept}}, wire.InvalidRecordState},
		{Ack{15, 15, []int8{AckRenew}}, wire.InvalidRecordState},
		{Ack{15, 30, []int8{AckAccept}}, wire.InvalidRequest},
		{Ack{30, 1<<63 - 1, []int8{AckAccept}}, wire.InvalidRequest},
	} {
		if _, err := p.Acknowledge(0, "a", []Ack{{10, 14, []int8{AckAccept}}, c.second}); !errors.Is(err, c.want) || p.String() != before {
			t.Errorf("%v: %v, and then %s", c.second, err, p)
		}
	}
	ack(t, p, "a", 8, 11, AckReject, AckReject, AckRelease, AckAccept) // the records below the start do not count
	expect(t, p, "[10,30) 10-10 available x1, 11-11 acknowledged x1, 12-19 acquired x1 by a, 20-29 acquired x1 by b")
}

func TestMalformedAcknowledgements(t *testing.T) {
	one := []int8{AckAccept}
	for _, acks := range [][]Ack{
		{{5, 4, one}}, {{-1, 4, one}}, {{0, 4, nil}}, {{0, 4, []int8{1, 1}}}, {{0, 0, []int8{5}}}, {{0, 0, []int8{-1}}},
		{{0, 0, []int8{AckRenew}}}, {{0, 4, one}, {4, 5, one}}, {{5, 6, one}, {0, 1, one}},
	} {
		if ValidAcks(acks, false) {
			t.Errorf("%v is valid", acks)
		}
	}
	if acks := []Ack{{0, 1, []int8{AckGap, AckRenew}}, {2, 9, one}}; !ValidAcks(acks, true) {
		t.Errorf("%v is invalid", acks)
	}
}

// KAFKA-18494, KAFKA-19954
func TestAFullWindowGivesOnlyItsOwnRecords(t *testing.T) {
	p, log := Load(State{}, 0, defaults), batchesOf(10, 30)
	expect(t, fetch(p, 0, log, Demand{"a", 500, false}).Ranges, "[0-119 acquired x1]")
	if _, ok := p.Next(); ok {
		t.Fatal("a full window has room")
	}
	ack(t, p, "a", 118, 119, AckRelease)
	expect(t, fetch(p, 0, log, Demand{"b", 500, false}).Ranges, "[118-119 acquired x2]")
	ack(t, p, "a", 0, 24, AckAccept)
	expect(t, fetch(p, 0, log, Demand{"b", 500, true}).Ranges, "[120-124 acquired x1]")
}

func TestOneBatchCannotMakeTheWindowUnlimited(t *testing.T) {
	p := Load(State{}, 0, defaults)
	expect(t, fetch(p, 0, batchesOf(1, 5_000_000), Demand{"a", 1, false}).Records, fmt.Sprint(maxWindow))
}

// KAFKA-19953
func TestAReleaseContinuesBehindTheRecordsOfOthers(t *testing.T) {
	p, log := Load(State{}, 0, defaults), batchesOf(1, 6)
	for _, member := range []string{"a", "b", "a"} {
		fetch(p, 0, log, Demand{member, 2, true})
	}
	p.Release("a")
	expect(t, p, "[0,6) 0-1 available x1, 2-3 acquired x1 by b, 4-5 available x1")
	if p.Holds("a") || !p.Holds("b") {
		t.Error("Holds disagrees with the window")
	}
}

// KAFKA-19463
func TestARecordThatIsReleasedDuringAWriteIsDeliveredAgain(t *testing.T) {
	p, log := Load(State{}, 0, defaults), batchesOf(2, 5)
	fetch(p, 0, log, Demand{"a", 5, false})
	p.TakeWrite()
	ack(t, p, "a", 0, 4, AckAccept, AckRelease, AckAccept, AckAccept, AckAccept)
	expect(t, fetch(p, 0, log, Demand{"b", 5, false}).Ranges, "[1-1 acquired x2 5-9 acquired x1]")
	expect(t, written(p), "no write") // the first one is in progress
	p.Written()
	if p.Durable() >= p.Version() {
		t.Fatal("the first write covers later changes")
	}
	expect(t, written(p), "start=1 complete=3 [1-1 available x2 2-4 acknowledged x1 5-9 available x1]")
}

// KAFKA-19476, KAFKA-19859
func TestTheLogStartPassesLockedRecordsDuringAWrite(t *testing.T) {
	p, log := Load(State{}, 0, defaults), batchesOf(4, 5)
	fetch(p, 0, log, Demand{"a", 10, false})
	fetch(p, 10, log, Demand{"b", 5, false})
	p.TakeWrite()
	ack(t, p, "a", 0, 4, AckRelease)
	p.SkipTo(17)
	expect(t, p, "[5,17) 5-9 acquired x1 by a, 10-14 acquired x1 by b, 15-16 archived x0")
	ack(t, p, "b", 10, 14, AckAccept)
	p.Expire(30_000)
	p.SkipTo(17)
	p.SkipTo(3)
	p.Written()
	expect(t, written(p), "start=17 complete=0 []")
	expect(t, fetch(p, 30_000, log[3:], Demand{"a", 10, false}).Ranges, "[17-19 acquired x1]")
}

// KAFKA-19808, KAFKA-19632
func TestStoredRangesInsideOfOneBatch(t *testing.T) {
	stored := State{Start: 3, Ranges: []Range{{0, 4, Available, 1}, {7, 8, Acknowledged, 1}, {11, 11, Available, 5}, {12, 13, Acquired, 2}}}
	p := Load(stored, 99, defaults)
	expect(t, p, "[3,14) 3-4 available x1, 5-6 available x0, 7-8 acknowledged x1, 9-10 available x0, 11-11 archived x5, 12-13 available x2")
	expect(t, fetch(p, 0, batchesOf(1, 16), Demand{"a", 1, false}).Ranges,
		"[3-4 acquired x2 5-6 acquired x1 9-10 acquired x1 12-13 acquired x3 14-15 acquired x1]")
}

func TestTheFirstLeaderStoresItsStart(t *testing.T) {
	expect(t, written(Load(State{Start: NoOffset}, 42, defaults)), "start=42 complete=0 []")
	expect(t, written(Load(State{Start: 7}, 42, defaults)), "no write")
}

func TestGapsAndHiddenBatchesAreArchived(t *testing.T) {
	p := Load(State{}, 0, defaults)
	log := []Batch{{1_000, 1_004, 100, true}, {1_005, 1_006, 100, false}, {1_007, 1_007, 70, true}, {1_010, 1_011, 100, false}, {1_012, 1_012, 70, true}}
	expect(t, fetch(p, 0, log, Demand{"a", 10, false}), "{[1005-1006 acquired x1 1010-1011 acquired x1] 4 0 270}")
	ack(t, p, "a", 1_005, 1_006, AckAccept)
	ack(t, p, "a", 1_010, 1_011, AckAccept)
	expect(t, p, "[1013,1013)")
	log = []Batch{{1_013, 1_013, 70, true}, {1_014, 1_014, 100, false}}
	expect(t, fetch(p, 0, log, Demand{"a", 10, false}), "{[1014-1014 acquired x1] 1 70 170}")
}

func TestAResponseDoesNotCarryManyBytesOfOthers(t *testing.T) {
	p := Load(State{}, 0, defaults)
	log := []Batch{{0, 0, 100, false}, {1, 1, maxPassedBytes + 1, false}, {2, 2, 100, false}}
	fetch(p, 0, log, Demand{"a", 2, false})
	ack(t, p, "a", 0, 0, AckRelease)
	expect(t, fetch(p, 0, log, Demand{"b", 10, false}), "{[0-0 acquired x2] 1 0 100}")
}

// The consumer fails whenever its records include record 5.
func TestABadRecordIsArchivedAlone(t *testing.T) {
	p, log := Load(State{}, 0, defaults), batchesOf(1, 16)
	var sizes []int64
	accepted := int64(0)
	for d := fetch(p, 0, log, Demand{"a", 500, false}); d.Records > 0; d = fetch(p, 0, log, Demand{"a", 500, false}) {
		if r := d.Ranges[0]; r.First <= 5 && 5 <= r.Last {
			sizes = append(sizes, d.Records)
			p.Release("a")
		} else {
			ack(t, p, "a", r.First, r.Last, AckAccept)
			accepted += d.Records
		}
	}
	expect(t, fmt.Sprint(sizes, accepted, p), "[16 16 16 8 1] 15 [16,16)")
}

func TestALowerLimitArchivesWithoutADelivery(t *testing.T) {
	p := Load(State{Ranges: []Range{{0, 1, Available, 2}}}, 0, defaults)
	p.Settings.DeliveryLimit = 2
	expect(t, fetch(p, 0, batchesOf(1, 4), Demand{"a", 10, false}).Ranges, "[2-3 acquired x1]")
}

func TestDeadLettersFollowTheirWrite(t *testing.T) {
	settings := defaults
	settings.DeadLetters, settings.DeliveryLimit = true, 2
	p := Load(State{Ranges: []Range{{0, 0, Available, 1}}}, 0, settings)
	for range 2 { // the last attempt comes alone
		fetch(p, 0, batchesOf(1, 3), Demand{"a", 10, false})
	}
	ack(t, p, "a", 0, 2, AckRelease, AckReject, AckGap)
	expect(t, p.DeadLetters(), "[]")
	change, _ := p.TakeWrite()
	p.Written()
	want := []DeadLetter{{Range{0, 0, Archiving, 2}, false}, {Range{1, 1, Archiving, 1}, true}}
	for _, p := range []*Partition{p, Load(change, 0, settings)} {
		if got := p.DeadLetters(); !slices.Equal(got, want) {
			t.Fatalf("dead letters %#v", got)
		}
		p.Archive(want)
		expect(t, written(p), "start=3 complete=0 []")
	}
}
