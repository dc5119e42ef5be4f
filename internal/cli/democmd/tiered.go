//go:build linux && !386 && !arm

package democmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
)

// withBucket runs the demo with a bucket in a temporary directory.
func (f *demoFlags) withBucket(run func() error) error {
	dir, err := os.MkdirTemp("", "millrace-demo-bucket-")
	if err != nil {
		return err
	}
	if f.bucket, err = filepath.Abs(dir); err == nil {
		err = run()
	}
	if f.keep {
		cli.Tell("kept: %s", dir)
		return err
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// atSecondSignal returns a func that calls kill, and then removes the bucket.
func (f *demoFlags) atSecondSignal(kill func()) func() {
	return func() {
		kill()
		_ = os.RemoveAll(f.bucket) // without a bucket it does nothing; the process ends next
	}
}

// bucketSettings returns the settings of the brokers for --tiered.
func (f *demoFlags) bucketSettings() []string {
	if !f.tiered {
		return nil
	}
	return []string{"millrace.bucket=file://" + f.bucket, "log.retention.check.interval.ms=1000", "millrace.bucket.delete.delay.ms=60000"}
}

// topicSettings returns the settings with which the demo's topic reaches the bucket within seconds.
func (f *demoFlags) topicSettings() map[string]*string {
	switch {
	case !f.tiered:
		return nil
	case f.brokers == 1:
		return map[string]*string{"remote.storage.enable": new("true"), "segment.bytes": new("1048576"), "local.retention.bytes": new("1")}
	}
	return map[string]*string{"remote.storage.enable": new("true"), "segment.ms": new("3000"), "local.retention.ms": new("10000")}
}

// tierCounts has the records of the demo's topic by their place.
type tierCounts struct {
	Bucket       string `json:"bucket"`
	OnlyInBucket int64  `json:"only_in_bucket"`
	OnDisk       int64  `json:"on_disk"`
}

func (t *tierCounts) String() string {
	return fmt.Sprintf("%s records were only in %s, and %s on disk", cli.Thousands(t.OnlyInBucket), t.Bucket, cli.Thousands(t.OnDisk))
}

func (f *demoFlags) countTiers(ctx context.Context, cl *client.Cluster, topic string) (*tierCounts, error) {
	bounds, err := cl.Bounds(ctx, topic)
	if err != nil {
		return nil, err
	}
	tiers, err := cl.Tiers(ctx, bounds)
	counts := &tierCounts{Bucket: "file://" + f.bucket}
	for partition, t := range tiers[topic] {
		b := bounds[topic][partition]
		counts.OnlyInBucket = counts.OnlyInBucket + t.LocalStart - b.Start
		counts.OnDisk = counts.OnDisk + b.End - t.LocalStart
		err = errors.Join(err, t.Err)
	}
	return counts, err
}

// awaitUploads waits until a single broker has uploaded all closed segments, and counts the records.
func (f *demoFlags) awaitUploads(ctx context.Context, address, topic string) (counts *tierCounts, err error) {
	cl, err := dialDemo(ctx, []string{address})
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	// Only the active segments stay. Each has at most 1 MiB, plus the header of a batch.
	err = waitUntil(ctx, "wait for the uploads", func() (bool, error) {
		dirs, err := cl.DescribeBrokerLogDirs(ctx, 1, nil)
		largest := int64(0)
		for _, d := range dirs {
			for _, p := range d.Topics[topic] {
				largest = max(largest, p.Size)
			}
		}
		return err == nil && largest <= 1<<20+1<<10, err
	})
	if err != nil {
		return nil, err
	}
	return f.countTiers(ctx, cl, topic)
}
