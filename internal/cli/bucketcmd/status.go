//go:build linux && !386 && !arm

package bucketcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/bucketflags"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/storage/objstore/bucket"
	"github.com/millrace/millrace/internal/tools/inventory"
	"github.com/millrace/millrace/meta"
)

// The document of -o json. A value that could not be read is null.
type (
	status struct {
		Schema    string             `json:"schema"`
		Bucket    string             `json:"bucket"`
		ClusterID string             `json:"cluster_id"`
		Topics    []topic            `json:"topics"`
		Deletions []deletion         `json:"deletions"`
		Folders   []inventory.Folder `json:"folders"`
		Verified  *inventory.Verdict `json:"verified"`
		Findings  []observe.Finding  `json:"findings"`
		Unchecked []string           `json:"unchecked"`

		gaps []error
	}
	topic struct {
		Name       string      `json:"name"`
		Segments   int         `json:"segments"`
		Bytes      int64       `json:"bucket_bytes"`
		LocalBytes *int64      `json:"local_bytes"` // size of all replicas
		Partitions []partition `json:"partitions"`
	}
	partition struct {
		Partition  int32  `json:"partition"`
		Segments   int    `json:"segments"`
		Bytes      int64  `json:"bucket_bytes"`
		Start      *int64 `json:"start_offset"`
		LocalStart *int64 `json:"local_start_offset"`
		BucketEnd  *int64 `json:"bucket_end_offset"`
		End        *int64 `json:"end_offset"`
	}
	// deletion has the segments of a topic that have left their lists, and whose objects still exist.
	deletion struct {
		Topic   string     `json:"topic"`
		TopicID string     `json:"topic_id"`
		Deleted bool       `json:"topic_deleted"`
		Bytes   int64      `json:"bytes"`
		Next    *time.Time `json:"next"` // time at which the first deletions are due
	}
)

// unseen notes a part that could not be read, unless gap is nil.
func (s *status) unseen(gap error) {
	if gap != nil && !slices.Contains(s.Unchecked, cli.Explain(gap).Message) {
		s.gaps, s.Unchecked = append(s.gaps, gap), append(s.Unchecked, cli.Explain(gap).Message)
	}
}

// readStatus asks the cluster and the bucket. url is "" for the bucket of the cluster.
func readStatus(ctx context.Context, cl *client.Cluster, place *bucketflags.Flags, url string, verify, readData bool) (*status, error) {
	im, err := readImage(ctx, cl)
	if err != nil {
		return nil, err
	}
	s := &status{Schema: "millrace.bucket.status/v1", ClusterID: im.ClusterID(), Topics: []topic{}, Deletions: []deletion{}, Unchecked: []string{}}
	nodes, gap := cl.Buckets(ctx)
	s.unseen(gap)
	s.Findings = client.EmptyIfNil(observe.AssessBuckets(nodes))
	// A node whose bucket works has the right settings.
	nodes = slices.DeleteFunc(nodes, func(b observe.Bucket) bool { return b.URL == "" })
	slices.SortStableFunc(nodes, func(a, b observe.Bucket) int { return cmp.Compare(len(a.Failure), len(b.Failure)) })
	options := bucket.Options{URL: url}
	switch {
	case url != "":
	case len(nodes) > 0:
		if options, err = settingsOf(ctx, cl, nodes[0].Node); err != nil {
			return nil, err
		}
		options.DefaultEndpoint = nodes[0].Endpoint
	case gap != nil:
		return nil, gap
	default:
		return nil, cli.NewFailure(cli.ExitFailed, "no_bucket", "no broker of this cluster has a bucket",
			"start the nodes with --bucket URL, or name a bucket of backups: millrace bucket status URL")
	}
	s.Bucket = options.URL
	s.addTopics(ctx, cl, im)
	s.addDeletions(im, nodes)
	objects, err := place.OpenWith(ctx, options)
	if err != nil && url != "" {
		return nil, err
	}
	if err == nil {
		b := &inventory.Bucket{Store: objects, Timeout: cl.Timeout, Note: cl.Note, ReadData: readData}
		err = s.addObjects(ctx, cl, b, im, verify)
	}
	if errors.Is(err, inventory.ErrNoMark) {
		s.Findings = append(s.Findings, observe.Finding{Subject: observe.OfAccess, Problem: true, Text: err.Error(),
			Remedy: "name the bucket as this machine reaches it; if only that object was deleted, create it again, empty"})
	} else if err != nil {
		f := *cli.Explain(bucketflags.Explain(err))
		f.Message = "the bucket could not be read from this machine (" + f.Message + ")"
		s.unseen(&f)
	}
	return s, nil
}

func (s *status) addObjects(ctx context.Context, cl *client.Cluster, b *inventory.Bucket, im *meta.Image, verify bool) (err error) {
	if err := b.CheckMark(ctx, im); err != nil {
		return err
	}
	if s.Folders, err = b.Folders(ctx, im); err != nil {
		return err
	}
	for _, f := range s.Folders {
		if f.Problem != "" {
			s.unseen(fmt.Errorf("the backup of the cluster %s could not be read (%s)", f.Cluster, f.Problem))
		}
	}
	if verify {
		s.Verified, err = b.Verify(ctx, im, func() (*meta.Image, error) { return readImage(ctx, cl) })
	}
	return err
}

func (s *status) addTopics(ctx context.Context, cl *client.Cluster, im *meta.Image) {
	var names []string
	im.EachTopic(func(t *meta.Topic) bool {
		if t.Tiered() {
			names = append(names, t.Name)
		}
		return true
	})
	if names == nil {
		return
	}
	var tiers client.Partitions[client.Tier]
	bounds, err := cl.Bounds(ctx, names...)
	if err == nil {
		tiers, err = cl.Tiers(ctx, bounds)
	}
	if err != nil {
		s.unseen(client.Gap("the offsets of the partitions", err))
	}
	sizes, unread := localSizes(ctx, cl, im), false
	for _, name := range names {
		is, t := im.TopicByName(name), topic{Name: name}
		size := sizes[name]
		if sizes != nil {
			t.LocalBytes = &size
		}
		for i := range int32(len(is.Partitions)) {
			l := im.RemoteList(is.ID, i)
			p := partition{Partition: i, Segments: l.Len(), Bytes: l.Bytes()}
			if tier, ok := tiers[name][i]; ok && tier.Err == nil {
				b := bounds[name][i]
				p.Start = &b.Start
				p.LocalStart = &tier.LocalStart
				p.BucketEnd = &tier.BucketEnd
				p.End = &b.End
			} else if ok && !unread {
				s.unseen(client.Gap(fmt.Sprintf("the offsets of %s/%d", name, i), tier.Err))
				unread = true
			}
			t.Segments = t.Segments + p.Segments
			t.Bytes = t.Bytes + p.Bytes
			t.Partitions = append(t.Partitions, p)
		}
		s.Topics = append(s.Topics, t)
	}
}

// localSizes returns the bytes of the replicas by topic, or nil if a broker has not described them.
func localSizes(ctx context.Context, cl *client.Cluster, im *meta.Image) map[string]int64 {
	var ids []int32
	down := false
	im.EachBroker(func(b *meta.Broker) bool {
		ids, down = append(ids, b.ID), b.Fenced
		return !down
	})
	if down {
		return nil
	}
	sizes := map[string]int64{}
	for _, response := range cl.AskForLogDirs(ctx, ids) {
		if response.Err != nil {
			return nil
		}
		for _, d := range response.Dirs {
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					sizes[t.Topic] += p.Size
				}
			}
		}
	}
	return sizes
}

// addDeletions adds up the drops by topic. nodes have the delay.
func (s *status) addDeletions(im *meta.Image, nodes []observe.Bucket) {
	im.EachRemoteList(func(l *meta.RemoteList) bool { // ordered by topic id
		for _, drop := range l.Drops {
			if n := len(s.Deletions); n == 0 || s.Deletions[n-1].TopicID != l.TopicID.String() {
				s.Deletions = append(s.Deletions, deletion{Topic: l.Topic, TopicID: l.TopicID.String(), Deleted: im.TopicByID(l.TopicID) == nil})
			}
			d := &s.Deletions[len(s.Deletions)-1]
			d.Bytes += drop.Bytes
			if drop.At != 0 && len(nodes) > 0 {
				if due := time.UnixMilli(drop.At).Add(nodes[0].DeleteDelay).UTC(); d.Next == nil || due.Before(*d.Next) {
					d.Next = &due
				}
			}
		}
		return true
	})
	slices.SortStableFunc(s.Deletions, func(a, b deletion) int { return cmp.Compare(a.Topic, b.Topic) })
}
