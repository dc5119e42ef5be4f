package diagnosis

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/base/text"
)

// Headings returns the headings of Cells.
func Headings() []string {
	return []string{"QUEUE", "LATENCY", "BROKER", "NET", "BATCH", "RETRY", "POLLS", "VERDICT"}
}

// Cells returns the values and the verdict for a table. A missing value is a dash.
func Cells(r *Row) []string {
	duration := func(d *time.Duration) string {
		if d == nil {
			return "-"
		}
		return text.Duration(*d)
	}
	batch, retries := "-", "-"
	if r.BatchBytes != nil {
		batch = text.Size(int64(min(*r.BatchBytes, 1<<62)))
	}
	switch n := r.Retries; {
	case n == nil:
	case *n > 0 && *n < 0.1:
		retries = "<0.1"
	case *n > 0 && *n < 10:
		retries = fmt.Sprintf("%.1f", *n)
	default:
		retries = fmt.Sprintf("%.0f", *n)
	}
	return []string{
		duration(r.Queue), duration(r.Latency), duration(r.InBroker), duration(r.Network), batch, retries, duration(r.BetweenPolls), string(r.Cause),
	}
}
