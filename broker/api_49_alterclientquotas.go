package broker

import (
	"github.com/millrace/millrace/internal/cluster/member"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// AlterClientQuotas, versions 0-1: sets and removes quotas. meta.AlterQuotas decides on each entity
// by itself, with the codes and messages of Kafka. The quotas are in force on this broker when the
// response is sent.

func (h *controllerHalf) handleAlterClientQuotas(c *call, req *wire.AlterClientQuotasRequest) {
	changes := make([]meta.QuotaChange, 0, len(req.Entries))
	results := make([]meta.QuotaResult, len(req.Entries)) // errors of entities that have no valid form
	for i := range req.Entries {
		var change meta.QuotaChange
		if results[i].Message = quotaEntityOf(&req.Entries[i], &change.Entity); results[i].Message != "" {
			results[i].Code = wire.InvalidRequest
			continue
		}
		for _, op := range req.Entries[i].Ops {
			change.Ops = append(change.Ops, meta.QuotaOp{Key: op.Key, Value: op.Value, Remove: op.Remove})
		}
		changes = append(changes, change)
	}
	var decided []meta.QuotaResult
	build := func(err error) response {
		rest := decided
		resp := new(wire.AlterClientQuotasResponse)
		resp.Default()
		for i := range req.Entries {
			r := results[i]
			if r.Code == wire.None && len(rest) > 0 {
				r, rest = rest[0], rest[1:]
			}
			if err != nil && r.Code == wire.None {
				r.Code, r.Message = member.Refusal(err)
			}
			x := resp.AddEntry()
			x.ErrorCode, x.ErrorMessage = r.Code, wire.StrOrNull(r.Message)
			for _, part := range req.Entries[i].Entity {
				y := x.AddEntity()
				y.EntityType, y.EntityName = part.EntityType, part.EntityName
			}
		}
		return resp
	}
	h.propose(c, func(im *meta.Image, _ int64) (rs []meta.Record, err error) {
		if !c.allowedOnCluster(meta.OpAlterConfigs) {
			clear(results)
			return nil, errClusterDenied
		}
		rs, decided, err = meta.AlterQuotas(im, changes)
		if req.ValidateOnly {
			rs = nil
		}
		return rs, err
	}, build)
}

// quotaEntityOf reads the entity of a request. It returns Kafka's message if it is invalid.
func quotaEntityOf(entry *wire.AlterClientQuotasRequestEntry, e *meta.QuotaEntity) string {
	for i := range entry.Entity {
		x := &entry.Entity[i]
		part := e.Part(x.EntityType)
		switch {
		case part == nil:
			return "Unhandled client quota entity type: " + x.EntityType
		case part.Kind != meta.QuotaAbsent:
			return "Invalid client quota entity, duplicate entity entry " + x.EntityType
		case x.EntityName.Valid:
			*part = meta.QuotaName{Kind: meta.QuotaNamed, Name: x.EntityName.Value}
		default:
			part.Kind = meta.QuotaDefault
		}
	}
	return ""
}
