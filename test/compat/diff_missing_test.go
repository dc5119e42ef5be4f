//go:build compat

package compat

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var missingConversations = []talking{
	{name: "missing", speak: missingPartitions},
	{name: "recreated", speak: recreatedTopics},
}

// waiting sends a fetch that the broker should hold until its max wait, and records whether it did.
func (c *talk) waiting(label string, v int16, r *kmsg.FetchRequest) {
	const maxWait = 600 * time.Millisecond
	r.MaxWaitMillis, r.MinBytes = int32(maxWait.Milliseconds()), 1
	begin := time.Now()
	c.ask(label, v, r)
	took := "too early"
	if time.Since(begin) > maxWait*3/4 {
		took = "after max wait"
	}
	e := c.exchanges[len(c.exchanges)-1]
	e.lines = append(e.lines, line{"answered", took})
}

// notWaiting sends a fetch that the broker should answer at once. If the broker holds it, the
// recorded answer is "none".
func (c *talk) notWaiting(label string, v int16, r *kmsg.FetchRequest) {
	r.MaxWaitMillis, r.MinBytes = int32(time.Hour.Milliseconds()), 1
	c.ask(label, v, r)
}

// wanted is a partition to fetch, with the id of its topic.
type wanted struct {
	topic     string
	id        [16]byte
	partition int32
	offset    int64
}

// fetchAll returns a fetch for partitions of several topics. Later versions identify topics by id.
func fetchAll(v int16, all ...wanted) *kmsg.FetchRequest {
	r := fetchOf("", 0, 0)
	r.Topics = nil
	for _, w := range all {
		t := fetchOf(w.topic, w.partition, w.offset).Topics[0]
		if v > lastWithNames {
			t.Topic, t.TopicID = "", w.id
		}
		r.Topics = append(r.Topics, t)
	}
	return r
}

func inSession(id, epoch int32, r *kmsg.FetchRequest) *kmsg.FetchRequest {
	r.SessionID, r.SessionEpoch = id, epoch
	return r
}

// missingPartitions compares fetches that contain an error and other partitions without new
// records.
func missingPartitions(c *talk) {
	idle := wanted{topic: c.topic("idle", 1)}
	idle.id = c.topicID(idle.topic)
	unknown := wanted{topic: c.own("unknown"), id: [16]byte{9, 9}}
	noPartition, tooFar := idle, idle
	noPartition.partition, tooFar.offset = 7, 50
	for _, v := range []int16{4, 12, 17} {
		c.waiting("an unknown topic, and one that is idle", v, fetchAll(v, unknown, idle))
		c.waiting("an unknown partition, and one that is idle", v, fetchAll(v, noPartition, idle))
		c.notWaiting("nothing but unknown ones", v, fetchAll(v, unknown, noPartition))
		c.notWaiting("too far, and an unknown one", v, fetchAll(v, tooFar, unknown))
		epoch := fetchAll(v, idle, unknown)
		epoch.Topics[0].Partitions[0].CurrentLeaderEpoch = 9
		fetch := c.notWaiting
		if v < 9 { // the request has no leader epoch, so the idle partition has no error
			fetch = c.waiting
		}
		fetch("in an epoch to come, and an unknown one", v, epoch)
	}
}

// recreatedTopics compares fetch sessions when a topic is deleted and created again.
func recreatedTopics(c *talk) {
	for _, v := range []int16{12, 17} {
		of := func(name string, partitions int32) wanted {
			w := wanted{topic: c.topic(name+itoa(int(v)), partitions)}
			w.id = c.topicID(w.topic)
			return w
		}
		idle := of("idle", 1)
		gone := of("gone", 1)
		shrunk := of("shrunk", 2)
		shrunk.partition = 1
		never := wanted{topic: c.own("never"), id: [16]byte{9, 9}}
		id := answered[*kmsg.FetchResponse](c.speaker, "a session", v, inSession(0, 0, fetchAll(v, idle, gone, shrunk, never))).SessionID
		epoch := int32(0)
		next := func(label string, all ...wanted) {
			epoch++
			c.ask(label, v, inSession(id, epoch, fetchAll(v, all...)))
		}
		unchanged := func(label string, fetch func(string, int16, *kmsg.FetchRequest)) {
			epoch++
			fetch(label, v, inSession(id, epoch, fetchAll(v)))
		}
		c.quiet(5, deletion(gone.topic, shrunk.topic))
		c.awaitTopic(gone.topic, 0)
		c.awaitTopic(shrunk.topic, 0)
		unchanged("after the deletion", c.waiting)
		next("and again")
		next("asked for once more", gone)
		again := of("gone", 1)
		of("shrunk", 1)
		if v <= lastWithNames {
			unchanged("created again", c.waiting)
		} else { // the session has the old id, which is an error now
			unchanged("created again", c.notWaiting)
		}
		next("still")
		next("the new one, too", again)
		forget := inSession(id, epoch+1, fetchAll(v))
		epoch++
		for _, w := range []wanted{gone, shrunk} {
			t := kmsg.FetchRequestForgottenTopic{Topic: w.topic, Partitions: []int32{w.partition}}
			if v > lastWithNames {
				t.Topic, t.TopicID = "", w.id
			}
			forget.ForgottenTopics = append(forget.ForgottenTopics, t)
		}
		c.ask("without the old one", v, forget)
		c.ask("the old one without a session", v, fetchAll(v, gone))
	}
}
