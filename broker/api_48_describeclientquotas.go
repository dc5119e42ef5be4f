package broker

import (
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// DescribeClientQuotas, versions 0-1: the quotas of the users, client IDs and addresses that match
// a filter.

// Match types of a filter component.
const (
	matchExact     = 0
	matchDefault   = 1
	matchSpecified = 2
)

func (n *Node) handleDescribeClientQuotas(c *call, req *wire.DescribeClientQuotasRequest) {
	resp := new(wire.DescribeClientQuotasResponse)
	resp.Default()
	respond := func() { c.respond(func(dst []byte) []byte { return resp.Append(c.header.Version, dst) }) }
	if !c.allowedOnCluster(meta.OpDescribeConfigs) {
		resp.ErrorCode = wire.ClusterAuthorizationFailed
		respond()
		return
	}
	filter, err := quotaFilterOf(req)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeOf(err), wire.Str(messageOr(err))
		respond()
		return
	}
	resp.ErrorMessage = wire.Str("") // as in Kafka
	resp.Entries = []wire.DescribeClientQuotasResponseEntry{}
	n.image().EachQuota(func(e *meta.QuotaEntity, values map[string]float64) bool {
		if !filter.matches(e) {
			return true
		}
		entry := resp.AddEntry()
		e.EachPart(func(kind string, name meta.QuotaName) {
			x := entry.AddEntity()
			x.EntityType, x.EntityName = kind, wire.NullString{Value: name.Name, Valid: name.Kind == meta.QuotaNamed}
		})
		for _, key := range slices.Sorted(maps.Keys(values)) {
			v := entry.AddValue()
			v.Key, v.Value = key, values[key]
		}
		return true
	})
	respond()
}

// quotaFilter selects entities. A part of exact with the kind QuotaAbsent matches everything.
type quotaFilter struct {
	exact     meta.QuotaEntity
	specified []string // types that an entity must have, with any name
	parts     int
	strict    bool // the entity has no further parts
}

// quotaFilterOf reads the filter of a request. The messages are Kafka's.
func quotaFilterOf(req *wire.DescribeClientQuotasRequest) (*quotaFilter, error) {
	f := &quotaFilter{strict: req.Strict, parts: len(req.Components)}
	refuse := func(format string, args ...any) error {
		return &refusal{wire.InvalidRequest, fmt.Sprintf(format, args...)}
	}
	seen := map[string]bool{}
	for i := range req.Components {
		component := &req.Components[i]
		kind := component.EntityType
		part := f.exact.Part(kind)
		switch {
		case kind == "":
			return nil, refuse("Invalid empty entity type.")
		case seen[kind]:
			return nil, refuse("Entity type %s cannot appear more than once in the filter.", kind)
		case part == nil:
			return nil, &refusal{wire.UnsupportedVersion, "Unsupported entity type " + kind}
		}
		seen[kind] = true
		switch component.MatchType {
		case matchExact:
			if !component.Match.Valid {
				return nil, refuse("Request specified MATCH_TYPE_EXACT, but set match string to null.")
			}
			*part = meta.QuotaName{Kind: meta.QuotaNamed, Name: component.Match.Value}
		case matchDefault:
			if component.Match.Valid {
				return nil, refuse("Request specified MATCH_TYPE_DEFAULT, but also specified a match string.")
			}
			*part = meta.QuotaName{Kind: meta.QuotaDefault}
		case matchSpecified:
			if component.Match.Valid {
				return nil, refuse("Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.")
			}
			f.specified = append(f.specified, kind)
		default:
			return nil, refuse("Unknown match type %d", component.MatchType)
		}
	}
	if seen[meta.QuotaIP] && len(seen) > 1 {
		return nil, refuse("Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component.")
	}
	return f, nil
}

func (f *quotaFilter) matches(e *meta.QuotaEntity) bool {
	parts, ok := 0, true
	e.EachPart(func(string, meta.QuotaName) { parts++ })
	f.exact.EachPart(func(kind string, name meta.QuotaName) {
		part := *e.Part(kind)
		ok = ok && (part == name || (kind == meta.QuotaIP && part.Kind == name.Kind && meta.SameHost(part.Name, name.Name)))
	})
	for _, kind := range f.specified {
		ok = ok && e.Part(kind).Kind != meta.QuotaAbsent
	}
	return ok && (!f.strict || parts == f.parts)
}
