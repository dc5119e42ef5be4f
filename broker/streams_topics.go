package broker

import (
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/cluster/streams"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/meta"
)

const (
	// creationRetryMs is the pause after the controller has refused an internal topic.
	creationRetryMs = 2000
	// maxCreations limits the internal topics that are being created or have failed lately. Further
	// ones wait for a later heartbeat.
	maxCreations = 1000
)

// topicCreations has the internal topics of streams groups that this broker has asked the controller
// for. Each heartbeat of each member finds the same topics missing, but only one request is sent.
type topicCreations struct {
	mu     sync.Mutex
	byName map[string]creation
}

type creation struct {
	running bool
	failure string // why the last attempt has failed
	retryAt int64
}

// createInternalTopics begins to create the missing topics of a streams group. It returns the reason
// why some cannot be created, or "". It must not be called on an event loop.
func (c *call) createInternalTopics(missing []meta.NewTopic) (problem string) {
	if _, denied := c.creatable(missing); denied != nil {
		var names []string
		for _, d := range denied {
			names = append(names, d.Name)
		}
		return "Unauthorized to CREATE on topics " + streams.Summary(names) + "."
	}
	h := c.broker
	now := h.now()
	quota := c.mutationQuota(h.image(), now, 0)
	topics, failures := h.creations.begin(now, missing, func(t *meta.NewTopic) bool { return quota.Accept(int(t.Partitions)) })
	if topics != nil {
		h.member.Client.CreateStreamsTopics(topics, c.sender, func(refused map[string]string) { h.creations.end(h.now(), topics, refused) })
	}
	if failures == nil {
		return ""
	}
	const shown = 3
	if more := len(failures) - shown; more > 0 {
		return fmt.Sprintf("Creation failed: %s and %d more.", strings.Join(failures[:shown], ", "), more)
	}
	return "Creation failed: " + strings.Join(failures, ", ") + "."
}

// begin returns the topics to ask for now, and the last failures. accept charges a topic to the
// quota of the client.
func (t *topicCreations) begin(now int64, missing []meta.NewTopic, accept func(*meta.NewTopic) bool) (topics []meta.NewTopic, failures []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byName == nil {
		t.byName = map[string]creation{}
	} else if len(t.byName) >= maxCreations {
		maps.DeleteFunc(t.byName, func(_ string, c creation) bool { return !c.running && c.retryAt <= now })
	}
	for i := range missing {
		name := missing[i].Name
		c, known := t.byName[name]
		switch {
		case c.running, known && now < c.retryAt, !known && len(t.byName) >= maxCreations:
		case accept(&missing[i]):
			topics, t.byName[name] = append(topics, missing[i]), creation{running: true, failure: c.failure}
		default:
			c.failure = quotas.Exceeded
		}
		if c.failure != "" {
			failures = append(failures, name+" ("+c.failure+")")
		}
	}
	return topics, failures
}

// end records the result of a request. refused has the reasons by topic name.
func (t *topicCreations) end(now int64, topics []meta.NewTopic, refused map[string]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range topics {
		if why, failed := refused[topics[i].Name]; failed {
			t.byName[topics[i].Name] = creation{failure: fmt.Sprintf("%.500s", why), retryAt: now + creationRetryMs}
		} else {
			delete(t.byName, topics[i].Name)
		}
	}
}
