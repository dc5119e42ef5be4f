package doctor

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/txninfo"
	"github.com/millrace/millrace/internal/ops/problem"
)

// transactionCheck finds transactions that hold back readers of committed records: hanging ones,
// and those that are open for longer than their time-out allows.
func transactionCheck(ctx context.Context, cl *client.Cluster) (c Check, gap error) {
	const name = "transactions"
	all, missing, err := txninfo.List(ctx, cl, func(state string) bool {
		return slices.Contains([]string{"Ongoing", "PrepareCommit", "PrepareAbort", txninfo.StateHanging}, state)
	})
	switch {
	case client.IsUnsupported(err):
		return Check{name, Skip, "the brokers have no transactions", ""}, nil
	case err != nil:
		return Check{name, Skip, problem.Explain(err).Message, ""}, client.Gap("the transactions", err)
	}
	var lost, late []string
	for _, t := range all {
		switch {
		case t.State == txninfo.StateHanging:
			lost = append(lost, fmt.Sprintf("producer %s for %s in %s", t.Producer(), t.Age(), t.Where()))
		// The coordinator looks for transactions to abort every 10 s. The rest is for the markers.
		case t.AgeMs != nil && *t.AgeMs > int64(*t.TimeoutMs)+60_000:
			late = append(late, fmt.Sprintf("%s (%s for %s)", text.Printable(t.ID), t.State, t.Age()))
		}
	}
	switch {
	case len(lost) > 0:
		return Check{name, Fail, fmt.Sprintf("%s, so consumers of committed records wait: %s", text.Counted(len(lost), "hanging transaction"),
			client.FirstFew(lost)), "abort them: millrace txn abort --hanging"}, nil
	case len(late) > 0:
		return Check{name, Fail, fmt.Sprintf("%s longer than the time-out: %s", text.Counted(len(late), "transaction")+" open", client.FirstFew(late)),
			"their markers wait for partitions without a leader; millrace cluster partitions --offline lists them"}, nil
	case missing != nil:
		return Check{name, Skip, problem.Explain(missing).Message, ""}, client.Gap("some transactions", missing)
	}
	return Check{name, OK, fmt.Sprintf("%d open, none too long", len(all)), ""}, nil
}
