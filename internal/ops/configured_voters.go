package ops

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/client"
)

// ConfiguredVoters returns the node ids in controller.quorum.voters, by broker. Brokers that do not
// set it, or do not tell it, are left out. unread is the gap if a broker does not tell it.
func ConfiguredVoters(ctx context.Context, cl *client.Cluster, brokers []int32) (all map[int32][]int32, unread error) {
	const key = "controller.quorum.voters"
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	request := client.SettingsRequest(client.Resources(brokers, client.BrokerResource), key)
	all = map[int32][]int32{}
	if len(brokers) == 0 {
		return all, nil
	}
	for _, shard := range cl.Raw.RequestSharded(ctx, request) {
		response, ok := shard.Resp.(*kmsg.DescribeConfigsResponse)
		if shard.Err != nil || !ok {
			unread = client.Gap(key, cmp.Or(shard.Err, errors.New("no response")))
			continue
		}
		for _, r := range response.Resources {
			if err := kerr.ErrorForCode(r.ErrorCode); client.IsDenial(err) {
				unread = client.Denial("this user may not read " + key + " of the brokers")
			} else if err != nil {
				unread = client.Gap(key, err)
			}
			for _, c := range r.Configs {
				if c.Name == key && c.Value != nil && strings.Contains(*c.Value, "@") {
					all[shard.Meta.NodeID] = idsOfVoters(*c.Value)
				}
			}
		}
	}
	return all, unread
}

// idsOfVoters returns the sorted ids in a list of id@host:port.
func idsOfVoters(list string) (ids []int32) {
	for item := range strings.SplitSeq(list, ",") {
		text, _, _ := strings.Cut(item, "@")
		if id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32); err == nil {
			ids = append(ids, int32(id))
		}
	}
	slices.Sort(ids)
	return ids
}
