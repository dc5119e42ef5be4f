package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/node/fetchsession"
	"github.com/millrace/millrace/wire"
)

// also adds a partition of another topic to a fetch.
func also(req *kmsg.FetchRequest, topic string, id wire.UUID, partition int32, offset int64) *kmsg.FetchRequest {
	req.Topics = append(req.Topics, fetchRequest(req.Version, topic, id, partition, offset).Topics...)
	return req
}

// patient gives a fetch a max wait that is longer than a test.
func patient(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.MaxWaitMillis, req.MinBytes = 60_000, 1
	return req
}

// codesOf returns the error codes of all partitions of a response, in order.
func codesOf(resp *kmsg.FetchResponse) (codes []wire.Code) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			codes = append(codes, wire.Code(p.ErrorCode))
		}
	}
	return codes
}

// A consumer names a deleted topic in every fetch. The fetch still has to wait for its other
// partitions.
func TestAFetchWaitsBesideAPartitionThatDoesNotExist(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		version int16
		add     func(req *kmsg.FetchRequest, id wire.UUID)
		want    wire.Code
	}{
		{"topic by name", 12, func(r *kmsg.FetchRequest, _ wire.UUID) { also(r, "gone", wire.UUID{}, 0, 0) }, wire.UnknownTopicOrPartition},
		{"topic by id", 13, func(r *kmsg.FetchRequest, _ wire.UUID) { also(r, "", wire.UUID{9}, 0, 0) }, wire.UnknownTopicID},
		{"partition", 17, func(r *kmsg.FetchRequest, id wire.UUID) { also(r, "", id, 7, 0) }, wire.UnknownTopicOrPartition},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := startNode(t)
			id := createTopic(t, n, "t", 1)
			reader, writer := dial(t, n), dial(t, n)
			req := patient(fetchRequest(c.version, "t", id, 0, 0))
			c.add(req, id)
			correlation := reader.send(req)
			waitParked(t, n, 1)
			fill(writer, "t", 0, "a")
			resp := kmsg.NewPtrFetchResponse()
			reader.receive(resp, c.version, correlation)
			wantValues(t, resp.Topics[0].Partitions[0], "a")
			if codes := codesOf(resp); len(codes) != 2 || codes[1] != c.want {
				t.Errorf("codes %v, not %v beside the records", codes, c.want)
			}
		})
	}
}

// Other errors end the wait at once, because the client has to react.
func TestAFetchDoesNotWaitBesideAnErrorOfAPartitionThatExists(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	idle, other := createTopic(t, n, "idle", 1), createTopic(t, n, "other", 1)
	c := dial(t, n)
	tooFar := also(patient(fetchRequest(13, "idle", idle, 0, 0)), "other", other, 0, 5)
	wantCode(t, int16(codesOf(ask[*kmsg.FetchResponse](c, tooFar))[1]), wire.OffsetOutOfRange)
	epoch := also(patient(fetchRequest(13, "idle", idle, 0, 0)), "other", other, 0, 0)
	epoch.Topics[1].Partitions[0].CurrentLeaderEpoch = 9
	wantCode(t, int16(codesOf(ask[*kmsg.FetchResponse](c, epoch))[1]), wire.UnknownLeaderEpoch)
}

// A session stores the name of a topic that it fetches by ID. So it can tell whether the topic was
// deleted or created again (KIP-516).
func TestASessionTellsADeletedTopicFromOneThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	other := createTopic(t, n, "other", 1)
	id := createTopic(t, n, "t", 2)
	c := dial(t, n)
	first := also(also(also(fetchRequest(17, "other", other, 0, 0), "", id, 0, 0), "", id, 1, 0), "", wire.UUID{9}, 0, 0)
	first.SessionEpoch = 0
	session := ask[*kmsg.FetchResponse](c, first).SessionID
	epoch := int32(0)
	want := func(want ...wire.Code) {
		t.Helper()
		epoch++
		req := fetchRequest(17, "", wire.UUID{}, 0, 0)
		req.Topics = nil
		req.SessionID = session
		req.SessionEpoch = epoch
		got := codesOf(ask[*kmsg.FetchResponse](c, req))
		if len(got) != len(want) {
			t.Fatalf("codes %v, not %v", got, want)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("codes %v, not %v", got, want)
			}
		}
	}
	want(wire.UnknownTopicID)
	deleteTopic(t, n, "t")
	want(wire.UnknownTopicOrPartition, wire.UnknownTopicOrPartition, wire.UnknownTopicID)
	createTopic(t, n, "t", 1)
	want(wire.InconsistentTopicID, wire.UnknownTopicOrPartition, wire.UnknownTopicID)
}

// A partition skips the look-up and the check of rights only behind a readable one of its own topic.
func TestAFetchReusesOnlyTheLookUpOfTheSameReadableTopic(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := createTopic(t, n, "t", 2)
	topic := n.broker.table.Topic("t")
	first, err := partitionOf(topic, 0)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		earlier fetchPart
		key     fetchsession.Key
		reuses  bool
	}{
		"the same name": {fetchPart{key: fetchsession.Key{Name: "t"}, topic: topic, p: first}, fetchsession.Key{Name: "t", Index: 1}, true},
		"another name":  {fetchPart{key: fetchsession.Key{Name: "t"}, topic: topic, p: first}, fetchsession.Key{Name: "secret", Index: 1}, false},
		"another id":    {fetchPart{key: fetchsession.Key{ID: wire.UUID(id)}, topic: topic, p: first}, fetchsession.Key{ID: wire.UUID{1}, Index: 1}, false},
		"a refused one": {fetchPart{key: fetchsession.Key{Name: "t"}, topic: topic}, fetchsession.Key{Name: "t", Index: 1}, false},
	} {
		part := fetchPart{key: c.key}
		if reuses := part.findAs(&c.earlier); reuses != c.reuses || (part.p != nil) != c.reuses || part.p == first {
			t.Errorf("%s: reuses the look-up: %v, partition %p", name, reuses, part.p)
		}
	}
}
