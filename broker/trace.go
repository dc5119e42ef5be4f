package broker

import (
	"encoding/binary"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/node/telemetry"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/netio"
	"github.com/millrace/millrace/replica"
	"github.com/millrace/millrace/wire"
)

// The event loop sets the first and the last marks of a request's trace (netio/trace.go). This file
// sets those between, and gives the finished trace to the flight recorder.

// newRecorder returns the flight recorder of a node.
func newRecorder(node int32, c *config.Config, log *slog.Logger) *recorder.Recorder {
	o := recorder.Options{Node: node, Slow: c.Duration("millrace.slow.request.ms"), Log: log, APIs: make([]recorder.API, len(apis))}
	for i := range apis {
		a := &apis[i]
		o.APIs[i] = recorder.API{Name: a.name, Appends: a.key == wire.KeyProduce, WaitsFor: a.waitsFor()}
	}
	return recorder.New(o)
}

// waitsFor returns what a request waits for after its handler has returned.
func (a *api) waitsFor() recorder.Cause {
	switch a.key {
	case wire.KeyFetch, wire.KeyShareFetch, wire.KeyJoinGroup, wire.KeySyncGroup, wire.KeySaslAuthenticate:
		return recorder.None // it has waited for records, for other members, or on purpose after a wrong password
	case wire.KeyProduce, wire.KeyListOffsets, wire.KeyDeleteRecords, wire.KeyOffsetForLeaderEpoch, wire.KeyDescribeLogDirs,
		wire.KeyAlterReplicaLogDirs, wire.KeyDescribeProducers, wire.KeyWriteTxnMarkers, wire.KeyDescribeConfigs, wire.KeyDescribeTopicPartitions,
		wire.KeyPushTelemetry:
		return recorder.Worker
	case wire.KeyMetadata, wire.KeyFindCoordinator: // they may create topics
		return recorder.Controller
	}
	if a.decided {
		return recorder.Controller
	}
	return recorder.Coordinator
}

// traced is the state of a connection for the recorder. The event loop of the connection owns it.
type traced struct {
	loop   *recorder.Loop
	sender *sender // nil before the first request
	use    *clientUse
}

// sender is the client of a connection, with the client ID of the newest request. It is immutable.
type sender struct {
	recorder.Sender
	principal login.Principal
	client    events.Client // the same client for events, which keep more of a long ID
}

// clientUse is allocated at the first Produce or Fetch of a connection.
type clientUse struct {
	bytesIn, bytesOut int64
	writes, reads     recentTopics
	tallies           telemetry.Connection
}

// recentTopics has the newest topics first.
type recentTopics [4]string

func (r *recentTopics) add(p *replica.Partition) {
	if p != nil && r[0] != p.Topic.Name && !slices.Contains(r[1:], p.Topic.Name) {
		copy(r[1:], r[:])
		r[0] = p.Topic.Name
	}
}

func (r *recentTopics) list() []string {
	return slices.DeleteFunc(slices.Clone(r[:]), func(name string) bool { return name == "" })
}

func (cl *client) use() *clientUse {
	if cl.traced.use == nil {
		cl.traced.use = new(clientUse)
	}
	return cl.traced.use
}

// senderWith returns the client of the connection with the given client ID. It allocates only at the
// first call, and after the client ID or the principal has changed.
func (cl *client) senderWith(conn *netio.Conn, clientID string) *recorder.Sender {
	s, principal := cl.traced.sender, cl.auth.Principal
	clientID = clientID[:min(len(clientID), events.MaxName+1)] // an event then shows that the ID is shortened
	if s == nil || s.client.ClientID != clientID || s.principal != principal {
		s = &sender{principal: principal}
		s.client = events.Client{ClientID: strings.Clone(clientID), Host: conn.RemoteAddr().Addr().Unmap().String(), Principal: principal.String()}
		s.Sender = recorder.Sender{Connection: conn.ID(), ClientID: observe.ShortClientID(s.client.ClientID), Principal: s.client.Principal,
			Address: conn.RemoteAddr()}
		cl.traced.sender = s
	}
	return &s.Sender
}

// sender returns the client of the connection with the client ID of its newest request.
func (cl *client) sender(conn *netio.Conn) *recorder.Sender {
	if s := cl.traced.sender; s != nil {
		return cl.senderWith(conn, s.client.ClientID)
	}
	return cl.senderWith(conn, "")
}

// identify is netio.Options.Identify. A request begins with its API key.
func identify(conn *netio.Conn, first []byte, t *recorder.Trace) {
	cl, ok := conn.Context.(*client)
	if !ok || cl.node || len(first) < 2 {
		return
	}
	if a := apiFor(int16(binary.BigEndian.Uint16(first))); a != nil {
		t.API = uint8(a.row)
		recorder.SetSender(t, cl.sender(conn))
	}
}

// trace makes the recorder count the request. It must be called before the handler.
func (c *call) trace(a *api) {
	t := &c.reply.Trace
	t.On = true
	t.API = uint8(a.row)
	t.Version = c.header.Version
	recorder.SetSender(t, c.client.senderWith(c.conn, c.header.ClientID))
	c.sender = &c.client.traced.sender.client
}

// occupancyOf returns the latest work of the workers that serve a lane.
func (m *metrics) occupancyOf(l lane) *recorder.Occupancy {
	if l == adminLarge {
		l = adminSmall // both have the same workers
	}
	return &m.workers[l]
}

// tracedJob returns a job for a lane that tells the recorder how long the request has waited for a worker,
// from this call on, and how long work has occupied it. It is for Produce, which does not use the type job.
func (c *call) tracedJob(l lane, work func()) func() {
	workers := c.node.metrics.occupancyOf(l)
	t, queuedAt := &c.reply.Trace, recorder.Now()
	return func() {
		span := workers.BeginJob(t, queuedAt, recorder.Now())
		work()
		workers.EndJob(span)
	}
}

// record is netio.Options.Record.
func (m *metrics) record(conn *netio.Conn, t *recorder.Trace) {
	cl := conn.Context.(*client)
	p, _ := t.Subject.(*replica.Partition)
	switch key := apis[t.API].key; {
	case t.Unfinished:
	case key == wire.KeyProduce:
		u := cl.use()
		u.bytesIn += int64(t.BytesIn)
		u.writes.add(p)
		if m.telemetry.Active() {
			m.countForTelemetry(conn, cl, diagnosis.Producer, t)
		}
	case key == wire.KeyFetch || key == wire.KeyShareFetch:
		u := cl.use()
		u.bytesOut += int64(t.BytesOut)
		u.reads.add(p)
		if m.telemetry.Active() {
			m.countForTelemetry(conn, cl, diagnosis.Consumer, t)
		}
	}
	if !cl.traced.loop.Observe(t) {
		return
	}
	m.recorder.Keep(t, conn.ID(), func(s *recorder.Slow) {
		from := cl.sender(conn)
		s.ClientID = from.ClientID
		s.Principal = from.Principal
		s.Address = from.Address
		s.Listener = conn.Listener()
		if t.Error != 0 {
			s.Error = wire.Code(t.Error).String()
		}
		if p != nil {
			s.Topic = p.Topic.Name
			s.Partition = p.Index
			s.Directory = p.Log().Dir().Path()
		}
	})
}

// trace sets the marks of the batch that was acknowledged last. The caller is the only owner of the
// produce.
func (s *produce) trace(first wire.Code) {
	t := &s.c.reply.Trace
	t.Partitions, t.Error = int32(len(s.items)), int16(first)
	var last *produceItem
	for i := range s.items {
		if it := &s.items[i]; it.p != nil && (last == nil || it.Times.Ended > last.Times.Ended) {
			last = it
		}
	}
	if last == nil {
		return
	}
	times := &last.Times
	if t.Subject == nil || t.HeldFor < times.Ended-t.Appended {
		t.Subject = last.p
	}
	t.Flushed, t.Finished = times.Ended, max(times.Ended, t.Appended)
	if times.Follower != replica.NoFollower {
		t.Flushed = times.Flushed
		t.Replicated = times.Ended
		t.Follower = times.Follower
	}
}

// traceHold ends a wait before the append of the next item, which began at since.
func (s *produce) traceHold(cause recorder.Cause, since int64) {
	t := &s.c.reply.Trace
	if waited := recorder.Now() - since; waited > t.HeldFor {
		t.Held, t.HeldFor = cause, waited
		if cause != recorder.Worker && cause != recorder.EventLoop {
			t.Subject = s.items[s.next].p
		}
	}
}

// trace names the partition with the most bytes, unless another one has waited for the disk.
func (s *fetch) trace(first wire.Code) {
	t := &s.c.reply.Trace
	t.Partitions, t.Error = int32(len(s.parts)), int16(first)
	var largest *fetchPart
	for _, part := range s.parts {
		if part.p != nil && (largest == nil || part.got.Slice.Length > largest.got.Slice.Length) {
			largest = part
		}
	}
	if t.Subject == nil && largest != nil {
		t.Subject = largest.p
	}
}

// traceDiskWait begins the phase Read, which resume ends. p is the first partition that waits.
func (s *fetch) traceDiskWait(p *replica.Partition) {
	s.endTracedPause()
	if s.readingSince == 0 {
		s.readingSince = recorder.Now()
		s.c.reply.Trace.Subject = p
	}
}

// tracePause notes that the work of a fetch continues in a later turn or on a worker. The client has
// not asked for the time from here to its next wait, so that time can make the request slow.
func (s *fetch) tracePause(cause recorder.Cause) {
	s.endTracedPause()
	s.pausedSince, s.pausedFor = recorder.Now(), cause
}

// endTracedPause gives the request the cause that has most of the time of its pauses.
func (s *fetch) endTracedPause() {
	if s.pausedSince == 0 {
		return
	}
	t, length := &s.c.reply.Trace, recorder.Now()-s.pausedSince
	s.pausedSince = 0
	t.HeldFor += length
	if s.pausedFor == recorder.Worker {
		s.withWorkers += length
	}
	t.Held = recorder.EventLoop
	if 2*s.withWorkers > t.HeldFor {
		t.Held = recorder.Worker
	}
}
