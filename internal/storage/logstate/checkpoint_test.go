package logstate

import "testing"

func TestCheckpoints(t *testing.T) {
	c := OffsetCheckpoint{"b-1-0": 7, "a-2": 5, "a-10": 6, "no partition": 1}
	if got, want := string(c.Append(nil)), "0\n3\na 10 6\na 2 5\nb-1 0 7\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	// Kafka reads all of these
	for good, want := range map[string]int{"": 0, "0\n0\n": 0, "0\r\n2\r\na 0 1\r\na 1 2\r\n": 2, "0\n1\na  0\t1 ": 1} {
		if c, err := ParseOffsetCheckpoint([]byte(good)); err != nil || len(c) != want {
			t.Errorf("%q is %v, want %d lines: %v", good, c, want, err)
		}
	}
	for good, want := range map[string]string{"": "none", "0\r\n2\r\n0 0\r\n2 60\r\n": "0@0 2@60"} {
		if e, err := ParseEpochs([]byte(good)); err != nil || e.String() != want {
			t.Errorf("%q is %v, want %s: %v", good, &e, want, err)
		}
	}
	for _, bad := range []string{"0", "1\n0\n", "0\n1\n", "0\n1\na 0\n", "0\n1\na x 1\n", "0\n1\na -1 1\n", "0\n2\na 0 1\n", "0\n1\n 0 1\n"} {
		if c, err := ParseOffsetCheckpoint([]byte(bad)); err == nil {
			t.Errorf("%q is %v", bad, c)
		}
	}
	for _, bad := range []string{"0\n1\n5\n", "0\n2\n1 5\n1 6\n", "0\n2\n1 5\n2 5\n", "0\n1\n-1 5\n", "0\n1\n1 -5\n", "1\n0\n"} {
		if e, err := ParseEpochs([]byte(bad)); err == nil {
			t.Errorf("%q is %v", bad, &e)
		}
	}
}
