package bench

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/wire"
)

// Mode raw uses the newest versions of Produce and Fetch that have a fixed layout. Every integer
// has a known position and can be patched there.
const (
	apiProduce     = 0
	produceVersion = 7 // v8 adds error messages for records, v9 uses varints
	apiFetch       = 1
	fetchVersion   = 11 // v12 uses varints, v13 uses topic ids
	clientID       = "millrace-bench"
)

// atCorrelation is the position of the correlation id in a frame, after the size, API key and
// version.
const atCorrelation = 8

var be = binary.BigEndian

// appendHeader starts a frame. putSize completes it.
func appendHeader(p []byte, api, version int16) []byte {
	p = be.AppendUint32(p, 0)
	return nodecall.AppendHeader(p, wire.Header{Key: api, Version: version, ClientID: clientID, HasClientID: true})
}

func putSize(frame []byte) { be.PutUint32(frame, uint32(len(frame)-4)) }

func appendString(p []byte, s string) []byte {
	return append(be.AppendUint16(p, uint16(len(s))), s...)
}

// appendProduce starts a produce request for one batch. The caller appends the size of the batch
// and the batch.
func appendProduce(p []byte, topic string, acks int16, timeoutMs int32) (frame []byte, atPartition int) {
	p = appendHeader(p, apiProduce, produceVersion)
	p = be.AppendUint16(p, 0xffff) // no transaction
	p = be.AppendUint16(p, uint16(acks))
	p = be.AppendUint32(p, uint32(timeoutMs))
	p = be.AppendUint32(p, 1)
	p = appendString(p, topic)
	p = be.AppendUint32(p, 1)
	atPartition = len(p)
	return be.AppendUint32(p, 0), atPartition
}

// produced returns the error code in the response to a request with one batch.
func produced(response []byte) (correlation int32, err error) {
	r := fields{p: response}
	correlation = r.int32()
	if r.int32() != 1 {
		return correlation, errResponse
	}
	r.string()
	if r.int32() != 1 {
		return correlation, errResponse
	}
	r.int32()
	code := r.int16()
	r.skip(8 + 8 + 8) // base offset, append time, log start offset
	r.skip(4)         // throttle
	if r.bad {
		return correlation, errResponse
	}
	return correlation, kerr.ErrorForCode(code)
}

var errResponse = errors.New("the response cannot be decoded")

// fetchSession is the state that broker and consumer keep between fetches (KIP-227). Later fetches
// send only changes.
type fetchSession struct {
	id    int32 // 0: none
	epoch int32 // epoch of the next fetch; 0 starts a session with all partitions
}

// appendFetch starts a fetch request. appendFetchPartition adds the partitions, and appendFetchEnd
// completes it.
func appendFetch(p []byte, topic string, maxWaitMs, minBytes, maxBytes int32, s fetchSession, partitions int) []byte {
	p = appendHeader(p, apiFetch, fetchVersion)
	p = be.AppendUint32(p, 0xffffffff) // the replica id of consumers
	p = be.AppendUint32(p, uint32(maxWaitMs))
	p = be.AppendUint32(p, uint32(minBytes))
	p = be.AppendUint32(p, uint32(maxBytes))
	p = append(p, 0) // isolation level: read uncommitted
	p = be.AppendUint32(p, uint32(s.id))
	p = be.AppendUint32(p, uint32(s.epoch))
	if partitions == 0 {
		return be.AppendUint32(p, 0)
	}
	p = be.AppendUint32(p, 1)
	p = appendString(p, topic)
	return be.AppendUint32(p, uint32(partitions))
}

func appendFetchPartition(p []byte, partition int32, offset int64, maxBytes int32) []byte {
	p = be.AppendUint32(p, uint32(partition))
	p = be.AppendUint32(p, 0xffffffff) // leader epoch: unknown
	p = be.AppendUint64(p, uint64(offset))
	p = be.AppendUint64(p, 0xffffffffffffffff) // log start offset: only replicas send one
	return be.AppendUint32(p, uint32(maxBytes))
}

func appendFetchEnd(p []byte) []byte {
	p = be.AppendUint32(p, 0)    // no partitions to remove from the session
	return be.AppendUint16(p, 0) // no rack
}

// partitionData is the part of a fetch response that belongs to one partition.
type partitionData struct {
	partition     int32
	err           error
	highWatermark int64
	records       []byte // batches; the last one may be incomplete
}

// fetched calls each for every partition in a fetch response.
func fetched(response []byte, each func(partitionData)) (correlation, session int32, err error) {
	r := fields{p: response}
	correlation = r.int32()
	r.int32() // throttle
	code := r.int16()
	session = r.int32()
	if !r.bad && code != 0 {
		return correlation, session, kerr.ErrorForCode(code)
	}
	for topics := r.int32(); topics > 0 && !r.bad; topics-- {
		r.string()
		for partitions := r.int32(); partitions > 0 && !r.bad; partitions-- {
			s := partitionData{partition: r.int32()}
			s.err = kerr.ErrorForCode(r.int16())
			s.highWatermark = r.int64()
			r.skip(8 + 8) // last stable offset, log start
			if aborted := r.int32(); aborted > 0 {
				r.skip(16 * int(aborted))
			}
			r.int32() // preferred replica
			s.records = r.bytes()
			if !r.bad {
				each(s)
			}
		}
	}
	if r.bad {
		return correlation, session, fmt.Errorf("fetch: %w", errResponse)
	}
	return correlation, session, nil
}

// fields reads the fields of a response in order. After the end of the data it sets bad and returns
// zeros.
type fields struct {
	p   []byte
	bad bool
}

func (r *fields) take(n int) []byte {
	if n < 0 || n > len(r.p) {
		r.bad, r.p = true, nil
		return nil
	}
	p := r.p[:n:n]
	r.p = r.p[n:]
	return p
}

func (r *fields) skip(n int) { r.take(n) }

func (r *fields) int16() int16 {
	if p := r.take(2); p != nil {
		return int16(be.Uint16(p))
	}
	return 0
}

func (r *fields) int32() int32 {
	if p := r.take(4); p != nil {
		return int32(be.Uint32(p))
	}
	return 0
}

func (r *fields) int64() int64 {
	if p := r.take(8); p != nil {
		return int64(be.Uint64(p))
	}
	return 0
}

func (r *fields) string() { r.skip(max(0, int(r.int16()))) }

func (r *fields) bytes() []byte { return r.take(max(0, int(r.int32()))) }
