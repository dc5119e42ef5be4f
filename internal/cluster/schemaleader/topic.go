package schemaleader

import (
	"context"
	"strings"

	"github.com/millrace/millrace/internal/cluster/coord"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/nodecall"
	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/meta"
)

// checkReadable refuses a topic of which the leader of partition 0 may lack records on its disk.
func checkReadable(t *meta.Topic) error {
	switch {
	case len(t.Partitions) != 1:
		return schemas.Errorf(schemas.StoreFailed, "The topic _schemas has %d partitions, and the registry needs one. "+
			"If nothing needs its records, delete it: `millrace topic delete _schemas`. The first write creates it again.", len(t.Partitions))
	case strings.EqualFold(strings.TrimSpace(t.Config["remote.storage.enable"]), "true"):
		return schemas.Errorf(schemas.StoreFailed, "The topic _schemas keeps records in a bucket, and the registry needs all of them on disk. "+
			"Save its records, delete it, and write them to a new topic _schemas with cleanup.policy=compact.")
	}
	return nil
}

// checkWritable refuses a topic that may lose acknowledged schemas.
func checkWritable(c *config.TopicConfig) error {
	switch {
	case c.CleanupDelete:
		return schemas.Errorf(schemas.StoreFailed,
			"The topic _schemas deletes old records, so it would lose schemas. Correct that: `millrace topic alter _schemas -c cleanup.policy=compact`.")
	case c.Durability != config.Fsync:
		return schemas.Errorf(schemas.StoreFailed, "The topic _schemas has the durability %s, so a power cut could give one id to two schemas. "+
			"Correct that: `millrace topic alter _schemas -c millrace.durability=fsync`.", c.Durability)
	}
	return nil
}

// otherRegistry is the group in which the servers of Confluent's registry and of Karapace elect
// their writer.
const otherRegistry = "schema-registry"

// checkNoOtherRegistry refuses a write while another registry runs on this cluster. That one would
// give ids without knowing ours.
func (r *Registry) checkNoOtherRegistry(ctx context.Context) error {
	coordinator := func() int32 {
		if t := r.o.Image().TopicByName(meta.OffsetsTopic); t != nil {
			return t.Partition(coord.Partition(otherRegistry, int32(len(t.Partitions)))).Leader
		}
		return r.o.NodeID
	}
	node := coordinator()
	var response schemas.Response
	var err error
	switch node {
	case meta.NoLeader:
		return retry("the group schema-registry has no coordinator, which must confirm that no other registry runs")
	case r.o.NodeID:
		return r.checkGroupIsEmpty(ctx)
	default:
		response, err = r.ask(ctx, node, nodecall.LaneSchemaGroup, &message{Group: true}, func() bool { return coordinator() == node })
	}
	if err != nil {
		return retryf("node %d has not confirmed that the group schema-registry is empty: %v", node, err)
	}
	if response.Status != statusConfirmed {
		return errOtherRegistry
	}
	return nil
}

var errOtherRegistry = &schemas.Error{Code: schemas.NotPermitted, Message: "Another schema registry uses this cluster: " +
	"the group schema-registry has members. Two writers would give one id to two schemas. Stop the other registry, and repeat the request."}

// checkGroupIsEmpty is checkNoOtherRegistry at the coordinator of the group.
func (r *Registry) checkGroupIsEmpty(ctx context.Context) error {
	if r.o.Image().TopicByName(meta.OffsetsTopic) == nil {
		return nil
	}
	return await(ctx, func(done func(error)) {
		r.o.GroupMembers(otherRegistry, func(members int, err error) {
			if err != nil {
				err = retryf("the members of the group schema-registry are not known: %v", err)
			} else if members > 0 {
				err = errOtherRegistry
			}
			done(err)
		})
	})
}
