package throttle

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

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
