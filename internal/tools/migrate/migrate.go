// Package migrate copies the data of a cluster between Apache Kafka and Millrace, without a running
// broker of Millrace.
//
//   - PlanImport returns the plan to copy a stopped Kafka node to a new data directory.
//   - PlanExport returns the plan to copy a stopped Millrace node to a new directory for Kafka.
//   - OpenMirror copies a running cluster over the network, and follows it.
//
// The package prints nothing. It returns plans, results and errors, which the commands show.
package migrate

import "fmt"

// Error is an error with a remedy for the user.
type Error struct {
	Code    string // identifies the error in the JSON output of the commands
	Message string
	Hint    string // the remedy, or ""
}

func (e *Error) Error() string { return e.Message }

// UnknownTopicError is the name of a chosen topic that the source does not have.
type UnknownTopicError string

func (e UnknownTopicError) Error() string { return fmt.Sprintf("topic %q does not exist", string(e)) }
