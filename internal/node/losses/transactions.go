package losses

import (
	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/lossapi"
)

// lostTransactions returns the transactions that are aborted when the loss of a log is accepted.
func lostTransactions(log *engine.Log) (list []lossapi.Transaction) {
	found, _ := log.LostTransactions() // the log is then reported as offline, or AcceptLoss fails, too
	for _, t := range found {
		list = append(list, lossapi.Transaction(t))
	}
	return list
}
