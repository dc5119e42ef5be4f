package peer

import (
	"errors"
	"testing"
	"time"
)

// Several leaders send to one follower over a simulated link whose queue has no limit.
func TestPacersFillALinkButNotItsQueue(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		leaders       int
		mbit          time.Duration
		rtt, laterRTT time.Duration
	}{
		{1, 10, 20 * ms, 20 * ms},
		{1, 100, 0, 0},
		{1, 100, 200 * ms, 200 * ms},
		{1, 1000, 30 * ms, 30 * ms},
		{2, 100, 80 * ms, 80 * ms},
		{5, 100, 2 * ms, 2 * ms},
		{20, 100, 2 * ms, 2 * ms},
		{1, 100, 2 * ms, 60 * ms},
		{1, 100, 60 * ms, 2 * ms},
	} {
		const from, to = 6 * time.Second, 66 * time.Second
		type receipt struct {
			to *Pacer
			at time.Duration
		}
		var receipts []receipt
		var busyTill, busy, longQueue time.Duration
		pacers, rtt := make([]Pacer, c.leaders), c.rtt
		for now := ms; now < to; now += ms {
			if now == from/2 {
				rtt = c.laterRTT
			}
			for ; len(receipts) > 0 && receipts[0].at <= now; receipts = receipts[1:] {
				h := ReceiptAt(now.Milliseconds() + 300)
				if err := receipts[0].to.Received(&h, now); err != nil {
					t.Fatal(err)
				}
			}
			for i := range min(len(pacers), 1+int(now/(100*ms))) { // The leaders begin one after the other.
				for p := &pacers[i]; p.HasRoom(); {
					busyTill = max(busyTill, now) + time.Duration(p.PartSize())*8*time.Microsecond/c.mbit
					p.Sent(p.PartSize(), now)
					receipts = append(receipts, receipt{p, busyTill + rtt})
				}
			}
			if now >= from {
				busy += min(max(busyTill-now, 0), ms)
			}
			if now >= from && busyTill-now > 35*ms {
				longQueue += ms
			}
		}
		if busy < (to-from)*85/100 || longQueue > (to-from)/100 {
			t.Errorf("%+v: in a minute the link was busy for %s, and had a long queue for %s", c, busy, longQueue)
		}
	}
}

func TestAReceiptNeedsAPart(t *testing.T) {
	if err := new(Pacer).Received(&Header{Kind: Receipt}, 0); !errors.Is(err, ErrFrame) {
		t.Errorf("got %v", err)
	}
}

// The pacing of TCP delays each part by its share of the round trip, although the link has room.
func TestTheWindowOpensDespiteThePacingOfTCP(t *testing.T) {
	const rtt = 80 * time.Millisecond
	var p Pacer
	for now := time.Second; now < time.Second+foreignAfter; {
		for p.HasRoom() {
			p.Sent(p.PartSize(), now)
		}
		now += rtt
		if p.lowest > 0 {
			now += rtt / time.Duration(1+len(p.parts))
		}
		for p.InTransit() > 0 {
			_ = p.Received(&Header{Kind: Receipt}, now) // A part is in transit.
		}
		if p.window() > 256<<10 {
			return
		}
	}
	t.Error("the window has opened slowly")
}
