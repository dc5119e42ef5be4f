package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client/txninfo"
)

// transactions lists the transactional ids, those with an open transaction first.
func (c *call) transactions() (any, error) {
	filter, closed := c.param("filter"), 0
	all, missing, err := txninfo.ListSome(c.ctx, c.cluster, func(string) bool { return true }, func(id string, open bool) bool {
		matches := contains(id, filter)
		if matches && !open {
			closed++
		}
		return matches && (open || closed <= listedRows)
	})
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(t txninfo.Transaction) bool { return !contains(t.ID, filter) })
	age := func(t txninfo.Transaction) int64 { return *cmp.Or(t.AgeMs, new(int64(-1))) }
	slices.SortStableFunc(all, func(a, b txninfo.Transaction) int { return cmp.Compare(age(b), age(a)) })
	l := listOf(all)
	l.More += max(closed-listedRows, 0)
	l.Problem = problemOf(missing, c.console.hint)
	return l, nil
}

// permissions lists users, ACLs and quotas. Each list is a table of texts, and needs its own right.
func (c *call) permissions() (any, error) {
	filter := c.param("filter")
	table := func(rows [][]string, err error) list[[]string] {
		rows = slices.DeleteFunc(rows, func(row []string) bool { return !contains(strings.Join(row, " "), filter) })
		slices.SortFunc(rows, slices.Compare)
		l := listOf(rows)
		l.Problem = problemOf(err, c.console.hint)
		return l
	}
	return struct {
		Authorizer bool           `json:"authorizer"`
		Users      list[[]string] `json:"users"`
		ACLs       list[[]string] `json:"acls"`
		Quotas     list[[]string] `json:"quotas"`
	}{c.console.config.Authorizer().Enabled, table(c.users()), table(c.acls()), table(c.quotas())}, nil
}

func (c *call) users() (rows [][]string, err error) {
	users, err := c.cluster.DescribeUserSCRAMs(c.ctx)
	for _, u := range users {
		var mechanisms []string
		for _, credential := range u.CredInfos {
			mechanisms = append(mechanisms, credential.Mechanism.String())
		}
		rows = append(rows, []string{u.User, strings.Join(mechanisms, ", ")})
	}
	return rows, err
}

func (c *call) acls() (rows [][]string, err error) {
	request := kmsg.NewPtrDescribeACLsRequest()
	request.ResourceType, request.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	request.Operation, request.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	response, err := request.RequestWith(c.ctx, c.cluster.Raw)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	word := func(s fmt.Stringer) string { return strings.ReplaceAll(strings.ToLower(s.String()), "_", " ") }
	for _, r := range response.Resources {
		for _, a := range r.ACLs {
			rows = append(rows,
				[]string{a.Principal, word(a.PermissionType), word(a.Operation), word(r.ResourceType), r.ResourceName, word(r.ResourcePatternType), a.Host})
		}
	}
	return rows, nil
}

func (c *call) quotas() (rows [][]string, err error) {
	quotas, err := c.cluster.DescribeClientQuotas(c.ctx, false, nil)
	for _, q := range quotas {
		var entity []string
		for _, e := range q.Entity {
			entity = append(entity, e.Type+" "+*cmp.Or(e.Name, new("(default)")))
		}
		for _, v := range q.Values {
			rows = append(rows, []string{strings.Join(entity, ", "), v.Key, fmt.Sprintf("%.15g", v.Value)})
		}
	}
	return rows, err
}
