// Package logstate holds the state that follows from the batches of a log: producers, transactions
// and leader epochs. It also has the formats of the small files that cache this state, and of
// Kafka's offset checkpoints.
//
// The package reads no file and no clock, and takes no lock. Package engine decides whether a batch
// may be appended, and when the files are written.
package logstate
