package netio

import (
	"github.com/millrace/millrace/internal/metric"
	"github.com/millrace/millrace/internal/recorder"
)

// Histogram counts durations.
type Histogram = metric.Histogram

// Counts is the content of a Histogram at one time.
type Counts = metric.Counts

// Trace has the times of one request.
type Trace = recorder.Trace

// Cause is the reason for which a request was slow.
type Cause = recorder.Cause
