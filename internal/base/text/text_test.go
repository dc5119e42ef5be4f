package text

import "testing"

func TestNumbersAreReadable(t *testing.T) {
	for got, want := range map[string]string{
		Counted(1, "topic"):            "1 topic",
		Counted(0, "topic"):            "0 topics",
		Counted(1234567, "record"):     "1,234,567 records",
		Counted(1, "batch"):            "1 batch",
		Counted(2, "batch"):            "2 batches",
		Counted(2, "epoch"):            "2 epochs",
		Counted(1000, "query"):         "1,000 queries",
		Counted(2, "day"):              "2 days",
		Thousands(-123456):             "-123,456",
		Size(1023):                     "1023 B",
		Size(1<<20 - 1):                "1.0 MiB",
		Size(3 << 40):                  "3.0 TiB",
		Ranges([]int32{5, 0, 1, 2, 7}): "0-2,5,7",
		Ranges(nil):                    "",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestDistance(t *testing.T) {
	for _, c := range []struct {
		a, b  string
		limit int
		want  int
	}{
		{"orders", "orders", 3, 0}, {"ordres", "orders", 3, 1}, {"order", "orders", 3, 1}, {"größe", "grösse", 3, 2},
		{"log.dirs", "log.dir", 3, 1}, {"abc", "xyz", 2, 2}, {"", "abcdef", 4, 4},
	} {
		if got := Distance(c.a, c.b, c.limit); got != c.want {
			t.Errorf("Distance(%q, %q, %d) = %d, want %d", c.a, c.b, c.limit, got, c.want)
		}
	}
}
