package fuzz

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/fuzz/blind"
)

// stopBrokerAfter stops the shared broker when a target ends. Otherwise the allocations of its timers
// would count for the inputs of later targets.
func stopBrokerAfter(f *testing.F) {
	f.Cleanup(func() {
		if err := Stop(); err != nil {
			f.Error(err)
		}
	})
}

func FuzzBrokerFrame(f *testing.F) {
	stopBrokerAfter(f)
	format := kmsg.NewRequestFormatter(kmsg.FormatterClientID("fuzz"))
	for _, key := range []int16{0, 1, 2, 3, 8, 9, 10, 11, 12, 13, 14, 15, 16, 18, 19, 20, 21, 22, 23, 32, 33, 35, 37, 42, 43, 44, 45, 46, 47, 60, 64, 69, 75} {
		req := kmsg.RequestForKey(key)
		for _, version := range []int16{min(4, req.MaxVersion()), req.MaxVersion()} {
			req.SetVersion(version)
			f.Add(format.AppendRequest(nil, req, 1)[4:], []byte{})
		}
	}
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.MaxBytes = 12, 1<<20
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic = "t"
	rt.Partitions = append(rt.Partitions, kmsg.NewFetchRequestTopicPartition())
	fetch.Topics = append(fetch.Topics, rt)
	first := format.AppendRequest(nil, fetch, 1)[4:]
	fetch.SessionID = 1
	fetch.SessionEpoch = 1
	fetch.Topics = nil
	f.Add(first, format.AppendRequest(nil, fetch, 2)[4:])

	blind.Fuzz(f, BrokerFrame)
}
