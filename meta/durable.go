package meta

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/millrace/millrace/wire"
)

// A topic that switches to fsync may still have acknowledged records that are only in a page cache.
// A broker syncs them before it registers again. So a replica survives a power cut with all its
// records if its broker has registered after the switch.

// topicDurableLevel is the level from which each topic has its own offset of that switch.
const topicDurableLevel int16 = 12

const kindTopicDurable kind = 47

// TopicDurableRecord is DurableRecord for one topic.
type TopicDurableRecord struct {
	TopicID wire.UUID
	Since   int64 // offset of the change; 0 stands for the offset of this record
}

func (TopicDurableRecord) kind() kind { return kindTopicDurable }

func (r TopicDurableRecord) append(dst []byte) []byte {
	return binary.AppendVarint(append(dst, r.TopicID[:]...), r.Since)
}

func (r TopicDurableRecord) text() string {
	return fmt.Sprintf("durable topic=%s since=%d", r.TopicID, r.Since)
}

func (e *edit) setTopicDurable(r TopicDurableRecord, offset int64) error {
	t, err := e.change(r.TopicID)
	if err == nil {
		t.durableSince = cmp.Or(r.Since, offset)
	}
	return err
}

// durableRecords returns the records for topics that switch to fsync.
func durableRecords(im *Image, switched []*Topic) (rs []Record) {
	if len(switched) > 0 && im.Level() < topicDurableLevel {
		return []Record{DurableRecord{}}
	}
	for _, t := range switched {
		rs = append(rs, TopicDurableRecord{TopicID: t.ID})
	}
	return rs
}

// wasDurableDuring reports whether the topic has been in fsync mode since a broker registered.
func (c *change) wasDurableDuring(b *Broker) bool {
	return c.rules.Fsync && b.Epoch > max(c.im.durableSince, c.topic.durableSince)
}
