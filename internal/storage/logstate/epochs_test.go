package logstate

import "testing"

// EpochEnd returns the same results as Kafka, also after truncations at both ends.
func TestEpochs(t *testing.T) {
	var e Epochs
	for _, s := range []epochStart{{2, 10}, {4, 20}, {4, 25}, {3, 30}, {7, 30}, {9, 30}} {
		e.Assign(s.epoch, s.start)
	}
	if got := e.String(); got != "2@10 4@20 9@30" {
		t.Fatal(got)
	}
	for _, c := range []struct {
		asked, epoch int32
		end          int64
	}{{-1, -1, -1}, {0, 0, 10}, {1, 1, 10}, {2, 2, 20}, {3, 2, 20}, {4, 4, 30}, {8, 4, 30}, {9, 9, 40}, {10, -1, -1}} {
		if epoch, end := e.End(c.asked, 40); epoch != c.epoch || end != c.end {
			t.Errorf("epoch %d: %d ends at %d, want %d at %d", c.asked, epoch, end, c.epoch, c.end)
		}
	}
	for offset, want := range map[int64]int32{9: -1, 10: 2, 19: 2, 20: 4, 29: 4, 30: 9, 99: 9} {
		if got := e.At(offset); got != want {
			t.Errorf("epoch at %d is %d, want %d", offset, got, want)
		}
	}
	for _, c := range []struct {
		at         int64
		start, end string
	}{{5, "2@10 4@20 9@30", "none"}, {10, "2@10 4@20 9@30", "none"}, {15, "2@15 4@20 9@30", "2@10"}, {20, "4@20 9@30", "2@10"}, {29, "4@29 9@30", "2@10 4@20"}, {50, "9@50", "2@10 4@20 9@30"}} {
		a, b := Epochs{append([]epochStart(nil), e.list...)}, Epochs{append([]epochStart(nil), e.list...)}
		a.TruncateStart(c.at)
		b.TruncateEnd(c.at)
		if a.String() != c.start || b.String() != c.end {
			t.Errorf("truncated at %d: from the start %v, from the end %v; want %s, %s", c.at, &a, &b, c.start, c.end)
		}
	}
	again, err := ParseEpochs(e.Append(nil))
	if err != nil || again.String() != e.String() {
		t.Error(&again, err)
	}
	var none Epochs
	if epoch, end := none.End(0, 40); epoch != -1 || end != -1 || none.Latest() != -1 {
		t.Error(epoch, end)
	}
}
