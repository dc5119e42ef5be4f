package broker

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DeleteTopics, versions 1-6: by name, and from version 6 on also by ID. meta.DeleteTopics decides.
// The response is sent when the deletion is durable. The files of the partitions are deleted after
// file.delete.delay.ms.

func (h *controllerHalf) handleDeleteTopics(c *call, req *wire.DeleteTopicsRequest) {
	refs := topicRefs(req)
	var results []meta.TopicResult
	h.propose(c, func(im *meta.Image, now int64) (rs []meta.Record, err error) {
		if !h.config.Bool("delete.topic.enable") {
			if c.header.Version < 3 { // the code was added in version 3
				return nil, wire.InvalidRequest
			}
			return nil, wire.TopicDeletionDisabled
		}
		may, denied := c.deletable(im, refs)
		rs, results = meta.DeleteTopics(im, may)
		rs = c.withinQuota(im, now, rs, results)
		results = append(results, denied...)
		return rs, nil
	}, func(err error) response {
		if err != nil {
			results = refuseAll(refs, err)
		}
		return deleteTopicsResponse(c, results)
	})
}

// withinQuota removes the deletions that exceed the client's quota from the records, and sets their
// results.
func (c *call) withinQuota(im *meta.Image, now int64, rs []meta.Record, results []meta.TopicResult) []meta.Record {
	mutations := c.mutationQuota(im, now, 5)
	if !mutations.Limited() {
		return rs
	}
	rs = slices.DeleteFunc(rs, func(r meta.Record) bool {
		removal, ok := r.(meta.RemoveTopicRecord)
		if !ok || mutations.Accept(len(im.TopicByID(removal.ID).Partitions)) {
			return false
		}
		for i := range results {
			if results[i].ID == removal.ID {
				results[i].Code, results[i].Message = wire.ThrottlingQuotaExceeded, quotas.Exceeded
			}
		}
		return true
	})
	c.throttle(mutations.Wait())
	return rs
}

// deletable separates the topics that the client may delete from the others. The results of the
// others tell whether a topic exists only if the client may describe it.
func (c *call) deletable(im *meta.Image, refs []meta.TopicRef) (may []meta.TopicRef, denied []meta.TopicResult) {
	if !c.hasAuthorizer() || c.allowedSilently(meta.OpDelete, meta.ACLCluster, meta.ClusterName) {
		return refs, nil
	}
	times := map[meta.TopicRef]int{}
	for _, ref := range refs {
		times[ref]++
	}
	for _, ref := range refs {
		t := im.TopicByName(ref.Name)
		if !ref.Named {
			t = im.TopicByID(ref.ID)
		}
		name := ref.Name
		if t != nil {
			name = t.Name
		}
		valid := times[ref] == 1 && ref.Named == ref.ID.IsZero()
		if !valid || (t == nil && !ref.Named) || c.allowed(meta.OpDelete, meta.ACLTopic, name) {
			may = append(may, ref)
			continue
		}
		r := meta.TopicResult{Name: ref.Name, Named: ref.Named, ID: ref.ID, Code: wire.TopicAuthorizationFailed}
		if c.allowedSilently(meta.OpDescribe, meta.ACLTopic, name) {
			r.Name, r.Named = name, true
			if t == nil {
				r.Code = wire.UnknownTopicOrPartition
			}
		}
		denied = append(denied, r)
	}
	return may, denied
}

// topicRefs returns the topics of a request. It has TopicNames up to version 5, and then Topics.
func topicRefs(req *wire.DeleteTopicsRequest) (refs []meta.TopicRef) {
	for _, name := range req.TopicNames {
		refs = append(refs, meta.TopicRef{Name: name, Named: true})
	}
	for i := range req.Topics {
		t := &req.Topics[i]
		refs = append(refs, meta.TopicRef{Name: t.Name.Value, Named: t.Name.Valid, ID: t.TopicID})
	}
	return refs
}

func refuseAll(refs []meta.TopicRef, err error) []meta.TopicResult {
	code, message := member.Code(err), ""
	if code == wire.RequestTimedOut {
		_, message = member.Refusal(err) // it says whether the topics may be deleted
	}
	results := make([]meta.TopicResult, len(refs))
	for i, ref := range refs {
		results[i] = meta.TopicResult{Name: ref.Name, Named: ref.Named, ID: ref.ID, Code: code, Message: message}
	}
	return results
}

func deleteTopicsResponse(c *call, results []meta.TopicResult) response {
	resp := new(wire.DeleteTopicsResponse)
	resp.Default()
	for i := range results {
		r, t := &results[i], resp.AddTopic()
		t.Name = wire.NullString{Value: r.Name, Valid: r.Named || c.header.Version < 6}
		t.TopicID, t.ErrorCode = r.ID, r.Code
		if r.Code != wire.None {
			t.ErrorMessage = wire.Str(cmp.Or(r.Message, r.Code.Message()))
		}
	}
	return resp
}
