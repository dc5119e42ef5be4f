package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/fetch"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// manifest describes one backup. The progress of an unfinished one has only the cluster id and the
// partitions.
type manifest struct {
	ClusterID string    `json:"cluster_id"`
	Moment    time.Time `json:"moment"` // the backup has everything that was acknowledged before this time
	// Gaps has the exceptions to that, as texts for the user.
	Gaps []string `json:"gaps,omitempty"`
	// Undecided has transactional ids with a transaction that may be committed in only some partitions.
	Undecided []string `json:"undecided,omitempty"`
	Metadata  []byte   `json:"metadata,omitempty"` // snapshot of the cluster image
	Redacted  bool     `json:"redacted,omitempty"` // the snapshot lacks credentials and passwords
	// Certificate is that of a broker of millrace server --secure, in DER.
	Certificate []byte       `json:"certificate,omitempty"`
	Partitions  []*partition `json:"partitions"`

	// The manifests of earlier releases lack the following fields.
	MetadataIndex int64           `json:"metadata_index,omitempty"`
	Settings      nodeSettings    `json:"node_settings,omitempty"`
	Deleted       []*deletedTopic `json:"deleted_topics,omitempty"`
	// Mark is set in a backup that refers to segments. It names an object of their bucket.
	Mark string `json:"bucket_mark,omitempty"`
	// Folder is the meta.Image.BucketFolder of a cluster that has chosen one. It tells the cluster
	// from others with the same id.
	Folder string `json:"folder,omitempty"`
	// KeepMs is the time for which earlier states stay, or 0 if the backup keeps none.
	KeepMs int64 `json:"keep_ms,omitempty"`
	// Pinned has the moments of the states that precede a deletion, and are not thinned out.
	Pinned []time.Time `json:"pinned_states,omitempty"`

	image     *meta.Image // decoded Metadata
	sum       string      // checksum in the file
	body      []byte      // the bytes that the checksum covers
	isEarlier bool        // the manifest is that of an earlier state
	// salvaged means that a restore has made up the manifest from the segments in a bucket.
	salvaged bool
}

func (m *manifest) keep() time.Duration { return time.Duration(m.KeepMs) * time.Millisecond }

// isOf reports whether the id or the folder of a cluster is that of the backup.
func (m *manifest) isOf(cluster string) bool {
	cluster = strings.TrimSuffix(cluster, "/")
	return cluster == m.ClusterID || cluster == m.Folder
}

// partition is the copy of a partition.
type partition struct {
	Topic   string    `json:"topic"`
	TopicID wire.UUID `json:"topic_id"`
	Number  int32     `json:"partition"`
	Start   int64     `json:"start_offset"`
	End     int64     `json:"end_offset"`
	// Settled is the end offset in the cut before the last. Markers below it belong to transactions
	// that were decided before the last cut began.
	Settled int64 `json:"settled_offset"`
	Suspect bool  `json:"suspect,omitempty"` // the copy may lack a tombstone or a marker
	// Lost describes a loss of records in the cluster, if that has stopped this copy.
	Lost      string  `json:"lost,omitempty"`
	Last      batchID `json:"last_batch,omitzero"`
	LastBytes int32   `json:"last_batch_bytes,omitempty"` // 0: not known
	Files     []file  `json:"files,omitempty"`
	// Kept has the offsets at which the files have records and the cluster is known to have fillers.
	// Filled has those at which the files have fillers. Both lists are replaced, and never changed.
	Kept   []fetch.Range `json:"kept_offsets,omitempty"`
	Filled []fetch.Range `json:"filled_offsets,omitempty"`
	// GivenUp has the values of fetch.Losses.GivenUp that precede this copy. Replicas may differ.
	GivenUp      []int64 `json:"given_up,omitempty"`
	NotedGivenUp int64   `json:"noted_given_up,omitempty"` // the last other value, of which the user was told
	// LostStart and LostInside tell where records are Lost, because the next leader may not know it.
	LostStart  bool `json:"lost_start,omitempty"`
	LostInside bool `json:"lost_inside,omitempty"`
	Continues  bool `json:"continues,omitempty"` // only in the file; see forOldReleases

	// TieredTo is the end of the segments in the bucket to which the copy refers, or 0. LastSegment
	// is the name of the one that ends there.
	TieredTo    int64  `json:"tiered_to,omitempty"`
	LastSegment uint64 `json:"last_segment,omitempty,string"`
	// List is a meta.RemoteListRecord with these segments, if the metadata does not have them.
	List []byte           `json:"remote_list,omitempty"`
	list *meta.RemoteList // decoded from List or from the metadata; it may have further segments at both ends
	// aborted is set in a salvaged manifest. The other transactions that are open at TieredTo were
	// committed, because a segment is uploaded only after its transactions have ended.
	aborted map[transaction]bool
}

func (p *partition) clone() partition {
	c := *p
	c.Files = slices.Clone(p.Files)
	return c
}

// copies returns the partitions of all topics, including the deleted ones.
func (m *manifest) copies() []*partition {
	list := slices.Clone(m.Partitions)
	for _, d := range m.Deleted {
		list = append(list, d.Partitions...)
	}
	return list
}

// addFiles adds the files with batches to used, which has the largest needed sizes by fileKey.
func (m *manifest) addFiles(used map[string]int64) {
	for _, p := range m.copies() {
		for i := range p.Files {
			name := fileKey(p.nameOf(&p.Files[i]))
			used[name] = max(used[name], p.Files[i].Bytes)
		}
	}
}

// file is a sequence of batches. Bytes after its size in the manifest belong to a later call.
type file struct {
	Name    string `json:"name"`
	Base    int64  `json:"base_offset"`
	End     int64  `json:"end_offset"`
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"`
	CRC     uint32 `json:"crc32c"` // also covers offsets and epochs, which the checksum of a batch leaves out
}

// batchID tells a batch from another one that has replaced it after a loss of records.
type batchID struct {
	Base        int64  `json:"base_offset"`
	LeaderEpoch int32  `json:"leader_epoch"`
	CRC         uint32 `json:"crc32c"`
}

func identify(b record.Batch) batchID { return batchID{b.BaseOffset(), b.LeaderEpoch(), b.CRC()} }

type partitionID struct {
	topic  wire.UUID
	number int32
}

func (p *partition) id() partitionID { return partitionID{p.TopicID, p.Number} }

func (p *partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Number) }

// bytesFrom returns the size of the files that have no record below an offset.
func (p *partition) bytesFrom(offset int64) (n int64) {
	for _, f := range p.Files {
		if f.Base >= offset {
			n += f.Bytes
		}
	}
	return n
}

const (
	manifestSchema = "millrace.backup.manifest/v1"
	// referringSchema keeps earlier releases from restoring only the files of a backup that refers
	// to segments.
	referringSchema = "millrace.backup.manifest/v2"
	// historySchema keeps earlier releases from removing the files of earlier states.
	historySchema = "millrace.backup.manifest/v3"
)

func (m *manifest) schema() string {
	if m.KeepMs > 0 {
		return historySchema
	}
	if m.Mark != "" || slices.ContainsFunc(m.Partitions, func(p *partition) bool { return p.TieredTo > 0 }) {
		return referringSchema
	}
	return manifestSchema
}

// envelope is the content of a manifest's file. The checksum covers the manifest without the blanks
// and line ends between its tokens.
type envelope struct {
	Schema   string          `json:"schema"`
	SHA256   string          `json:"sha256"`
	Manifest json.RawMessage `json:"backup"`
}

func checksum(compact []byte) string {
	sum := sha256.Sum256(compact)
	return hex.EncodeToString(sum[:])
}

func (m *manifest) encode() ([]byte, error) {
	stored := *m
	stored.Partitions = forOldReleases(m.Partitions)
	body, err := json.Marshal(&stored)
	if err != nil {
		return nil, err
	}
	text, err := json.MarshalIndent(envelope{m.schema(), checksum(body), body}, "", "\t")
	return append(text, '\n'), err
}

// errNewer means that a later release has written the data.
var errNewer = errors.New("it belongs to a later release of Millrace")

func decodeManifest(text []byte) (*manifest, error) {
	var e envelope
	if err := json.Unmarshal([]byte(textfile.Decode(string(text))), &e); err != nil {
		return nil, err
	}
	var body bytes.Buffer
	if err := json.Compact(&body, e.Manifest); err != nil || checksum(body.Bytes()) != e.SHA256 {
		return nil, errors.New("its checksum does not match")
	}
	if e.Schema != manifestSchema && e.Schema != referringSchema && e.Schema != historySchema {
		return nil, fmt.Errorf("%w (schema %q)", errNewer, e.Schema)
	}
	m := &manifest{sum: e.SHA256, body: body.Bytes()}
	if err := json.Unmarshal(body.Bytes(), m); err != nil {
		return nil, err
	}
	if m.KeepMs < 0 || m.KeepMs > math.MaxInt64/int64(time.Millisecond) {
		return nil, errors.New("its time to keep earlier states is not valid")
	}
	if slices.Contains(m.Deleted, nil) {
		return nil, errors.New("it has a deleted topic that is not valid")
	}
	for _, p := range m.copies() {
		if err := p.check(); err != nil {
			return nil, err
		}
		p.undoForOldReleases()
	}
	return m, nil
}

// fileName matches the names of the files with batches.
var fileName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\d{20}-[0-9a-f]{16}\.log$`) })

// check refuses names that lead out of the backup, and impossible numbers.
func (p *partition) check() error {
	if p == nil || meta.CheckName(p.Topic) != "" || p.Number < 0 || p.Start < 0 || p.End < p.filesFrom() || (p.TieredTo != 0 && p.TieredTo <= p.Start) {
		return errors.New("it has a partition that is not valid")
	}
	for _, f := range p.Files {
		if !fileName().MatchString(f.Name) || f.Bytes <= 0 {
			return fmt.Errorf("it has a file of %s that is not valid", p)
		}
	}
	return nil
}

// decodeMetadata sets the image and the lists, and checks that the manifest has exactly the
// partitions of the image.
func (m *manifest) decodeMetadata() (err error) {
	if m.image, err = decodeImage(m.Metadata); err != nil {
		return fmt.Errorf("%w (%v)", errNewer, err) // the checksum has excluded damage
	}
	listed := map[partitionID]bool{}
	for _, p := range m.Partitions {
		t := m.image.TopicByID(p.TopicID)
		if t == nil || t.Name != p.Topic || t.Partition(p.Number) == nil || listed[p.id()] {
			return fmt.Errorf("its partition %s does not match its metadata", p)
		}
		listed[p.id()] = true
	}
	if len(listed) != m.image.PartitionCount() {
		return fmt.Errorf("it has %d of the %d partitions in its metadata", len(listed), m.image.PartitionCount())
	}
	for _, p := range m.copies() {
		if p.TieredTo > 0 && m.Mark == "" {
			return fmt.Errorf("its partition %s refers to segments, but it names no bucket", p)
		}
		if err := p.decodeList(m.image); err != nil {
			return err
		}
	}
	return nil
}

// prepareForReading decodes the metadata and adds the deleted topics. The manifest must not be
// written afterwards.
func (m *manifest) prepareForReading() error {
	if err := m.decodeMetadata(); err != nil {
		return err
	}
	return m.reviveDeleted()
}

func decodeImage(snapshot []byte) (*meta.Image, error) {
	im, err := meta.DecodeSnapshot(snapshot)
	if err == nil && im.Level() > meta.NewestLevel {
		err = fmt.Errorf("the cluster has level %d, and this release knows the levels up to %d", im.Level(), meta.NewestLevel)
	}
	return im, err
}
