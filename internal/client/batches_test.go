package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestBatchesAreBoundedInSizeAndInLostTime(t *testing.T) {
	short, long := slices.Repeat([]string{"g"}, 4500), slices.Repeat([]string{strings.Repeat(",", 20_000)}, 5)
	for name, c := range map[string]struct {
		names []string
		err   error // of each batch, after 10 s
		want  []int
	}{
		"no names":              {nil, nil, nil},
		"many names":            {short, nil, []int{1000, 1000, 1000, 1000, 500}},
		"long names":            {long, nil, []int{2, 2, 1}},
		"a final refusal":       {short, kerr.GroupAuthorizationFailed, []int{1000, 1000, 1000, 1000, 500}},
		"a missing coordinator": {short, kerr.CoordinatorNotAvailable, []int{1000, 1000}},
		"a silent broker":       {short, context.DeadlineExceeded, []int{1000, 1000}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var sizes []int
			err := (&Cluster{Timeout: 15 * time.Second}).InBatches(t.Context(), c.names, func(batch []string) error {
				time.Sleep(10 * time.Second)
				sizes = append(sizes, len(batch))
				return c.err
			})
			if !slices.Equal(sizes, c.want) || !errors.Is(err, c.err) {
				t.Errorf("%s: batches of %v, error %v", name, sizes, err)
			}
		})
	}
}
