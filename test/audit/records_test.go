//go:build linux

package audit

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire/record"
)

var recordCases = []auditCase{
	// The bystanders alone show the floor of all figures.
	{"idle", func(*round) func() { return func() {} }},
	{"Produce-wide", func(r *round) func() {
		return r.sends(produce(r.wide, batch(record.BuildOptions{}, 10, 100)))
	}},
	{"Produce-first", func(r *round) func() {
		return r.sends(produce(r.temporaryTopics(1, size(300)), batch(record.BuildOptions{}, 10, 100)))
	}},
	{"Produce-large", func(r *round) func() {
		topics := r.temporaryTopics(1, 1, "max.message.bytes=60000000")
		return r.sends(produce(topics, batch(record.BuildOptions{}, 1, size(50_000_000))))
	}},
	{"Produce-gzip", func(r *round) func() {
		return r.sends(produce(r.temporaryTopics(1, 16), batch(record.BuildOptions{Codec: record.Gzip}, size(10_000), 100)))
	}},
	{"Produce-zstd", func(r *round) func() {
		return r.sends(produce(r.wide, batch(record.BuildOptions{Codec: record.Zstd}, 100, 100)))
	}},
	{"Produce-recompressed", func(r *round) func() {
		return r.sends(produce(r.temporaryTopics(1, 16, "compression.type=gzip"), batch(record.BuildOptions{}, size(8000), 100)))
	}},
	{"Produce-pipelined", func(r *round) func() {
		request := produce(r.temporaryTopics(1, 1), batch(record.BuildOptions{}, 1, 100))
		return r.sends(slices.Repeat([]kmsg.Request{request}, size(5000))...)
	}},
	{"Fetch-backlog", func(r *round) func() {
		consumers := r.crowd(size(20))
		for _, c := range consumers {
			c.discardFrom = 10 << 20 // allocating the responses would delay the bystanders in this process
		}
		return func() { consumers.ask(func(int) kmsg.Request { return fetch(r.backlog, 0) }) }
	}},
	{"Fetch-tiny-batches", func(r *round) func() { return r.sends(fetch(r.producers, 0)) }},
	{"Fetch-wide", func(r *round) func() { return r.sends(fetch(r.wide, wideRecords-1)) }},
	{"Fetch-session", func(r *round) func() {
		request := fetch(r.small, 0)
		request.SessionEpoch = 0
		return func() {
			session := ask[*kmsg.FetchResponse](r.conn, request).SessionID
			for _, epoch := range []int32{1, 2, 3, 4, 5, -1} { // the last one closes the session
				next := fetch(nil, 0)
				next.SessionID = session
				next.SessionEpoch = epoch
				next.MinBytes = 1
				next.MaxWaitMillis = 10
				r.ask(next)
			}
		}
	}},
	{"ListOffsets-latest", func(r *round) func() { return r.sends(listOffsets(r.all, latest)) }},
	{"ListOffsets-earliest", func(r *round) func() { return r.sends(listOffsets(r.all, earliest)) }},
	{"ListOffsets-timestamp", func(r *round) func() { return r.sends(listOffsets(r.wide, r.Started.UnixMilli())) }},
	{"OffsetForLeaderEpoch", func(r *round) func() {
		partition := kmsg.OffsetForLeaderEpochRequestTopicPartition{CurrentLeaderEpoch: -1}
		return r.sends(withTopics(&kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1}, slices.Concat(r.wide, r.small[:size(1000)]), partition))
	}},
	{"DeleteRecords", func(r *round) func() {
		partition := kmsg.DeleteRecordsRequestTopicPartition{Offset: int64(r.index + 1)}
		return r.sends(withTopics(&kmsg.DeleteRecordsRequest{TimeoutMillis: timeoutMs}, r.wide, partition))
	}},
	{"DescribeProducers", func(r *round) func() {
		return r.sends(withTopics(&kmsg.DescribeProducersRequest{}, slices.Concat(r.producers, r.wide), nil))
	}},
}
