package e2e

import (
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/tiertest"
)

func TestTheLifeOfATieredCluster(t *testing.T) {
	t.Parallel()
	s3 := storetest.NewServer(t, nil)
	tiertest.Run(t, tiertest.Options{
		URL: s3.URL("prod"), Env: s3.Env(), KillBucket: func() { s3.Fail(storetest.ErrInjected) }, StartBucket: func() { s3.Fail(nil) },
		Faults: []int{tiertest.Bucket, 1}, Bytes: 18 << 20, SegmentBytes: 1 << 20, LocalBytes: 2 << 20,
	})
}
