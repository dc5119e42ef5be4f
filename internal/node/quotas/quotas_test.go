package quotas

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/wiretest"
)

// The throttle time is written into encoded responses, so its place must be right for every API.
func TestThrottleTimeHasItsPlaceInEachResponse(t *testing.T) {
	t.Parallel()
	for _, m := range wiretest.Messages {
		if throttleFirst[m.Key] == never {
			continue
		}
		for version := max(m.Min, throttleFirst[m.Key]); version <= m.Max; version++ {
			resp := kmsg.ResponseForKey(m.Key)
			resp.SetVersion(version)
			x, ok := resp.(kmsg.ThrottleResponse)
			if !ok {
				t.Errorf("%s has no throttle time", m.Name)
				break
			}
			ours := m.Response()
			ours.(interface{ Default() }).Default()
			body, _ := m.Append(ours, version, nil)
			copy(body, []byte{0, 0, 1, 2})
			if err := resp.ReadFrom(body); err != nil {
				t.Errorf("%s v%d: %v", m.Name, version, err)
			}
			if ms, _ := x.Throttle(); ms != 258 {
				t.Errorf("%s v%d: the throttle time is %d", m.Name, version, ms)
			}
		}
	}
}

func TestThrottleTimeEndsTheResponsesAboutTokens(t *testing.T) {
	t.Parallel()
	for key := int16(wire.KeyCreateDelegationToken); key <= wire.KeyDescribeDelegationToken; key++ {
		resp := kmsg.ResponseForKey(key)
		for version := int16(1); version <= resp.MaxVersion(); version++ {
			resp.SetVersion(version)
			resp.(kmsg.SetThrottleResponse).SetThrottle(0)
			body := resp.AppendTo(nil)
			Write(&wire.Header{Key: key, Version: version}, body, 258)
			err := resp.ReadFrom(body)
			if ms, _ := resp.(kmsg.ThrottleResponse).Throttle(); err != nil || ms != 258 {
				t.Errorf("key %d v%d: the throttle time is %d, %v", key, version, ms, err)
			}
		}
	}
}
