package schemaleader

import (
	"context"
	"errors"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/meta"
)

// checkNotLinked refuses a change while a cluster link copies the topic or is expected to create it,
// and after another cluster has taken it over. The registry's own appends would pass that fence.
func checkNotLinked(im *meta.Image) error {
	t := im.TopicByName(schemas.Topic)
	if t != nil && t.Copy.ReadOnly() {
		return schemas.Errorf(schemas.NotPermitted, "The topic _schemas is a read-only copy of the link %s. "+
			"Make the change in the registry of the source, or take the topic over: `millrace link promote %[1]s _schemas`.", t.Copy.Link)
	}
	if t != nil && t.Config["max.message.bytes"] == config.FenceMaxMessageBytes && t.Config["compression.type"] == config.FenceCompressionType {
		return schemas.Errorf(schemas.NotPermitted, "The topic _schemas is fenced, because another cluster has promoted its copy. "+
			"Make the change in that registry, or run `millrace link return` there.")
	}
	if l := im.LinkSelecting(schemas.Topic); t == nil && l != nil {
		return schemas.Errorf(schemas.NotPermitted, "The link %s selects the topic _schemas, so this registry does not create it. "+
			"Make the change in the registry of the source, or exclude the topic: `millrace link alter %[1]s --exclude _schemas`.", l.Name)
	}
	return nil
}

// skipLostIDs precedes each write, with the whole log replayed. Once after a failover it skips the
// ids that the source may have given in records that were not copied.
func (l *replay) skipLostIDs(ctx context.Context) error {
	c := l.partition.Topic.Copy()
	if c == nil || c.State != meta.FailedOver || l.hasSkippedIDs.Load() {
		return nil
	}
	highest, _ := l.state.HighestID()
	err := l.append(ctx, l.next.Load(), []schemas.Record{schemas.FailoverRecord(highest)})
	if errors.Is(err, errDeposed) {
		return errMoved // the request itself has had no effect
	}
	if err != nil {
		return err
	}
	return l.catchUp(ctx, true)
}
