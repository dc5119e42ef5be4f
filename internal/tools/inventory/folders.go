package inventory

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/tools/backup"
	"github.com/millrace/millrace/meta"
)

// maxFolders limits the folders in which Folders looks for backups.
const maxFolders = 1000

// Folder is the folder of a cluster in the bucket. Its JSON fields are the output of a command.
type Folder struct {
	Cluster string `json:"cluster_id"`
	Own     bool   `json:"own"` // the folder belongs to the cluster that was asked
	// Segments and Bytes are those in the folder that the lists of that cluster have.
	Segments int   `json:"segments"`
	Bytes    int64 `json:"bytes"`
	Mark     bool  `json:"-"` // the folder has the mark that these segments need
	// Used means that the cluster or a backup needs this folder, also its own. It is nil if that is
	// unknown, because a backup cannot be read.
	Used *bool `json:"used"`
	// Backups has the ids of the other clusters whose backups have segments in the folder.
	Backups []string   `json:"used_by_backups"`
	Backup  *time.Time `json:"last_backup"`     // time of the backup in this folder
	Problem string     `json:"error,omitempty"` // why its backup cannot be read
}

// Folders returns the folders of all clusters in the bucket, by id. It cannot know whether another
// cluster runs. im is the metadata of the cluster that was asked.
func (b *Bucket) Folders(ctx context.Context, im *meta.Image) ([]Folder, error) {
	var names []string
	if err := b.try(ctx, func(ctx context.Context) (err error) {
		names, err = objstore.Folders(ctx, b.Store, "")
		return err
	}); err != nil {
		return nil, err
	}
	if len(names) > maxFolders {
		return nil, &objstore.Error{Problem: fmt.Sprintf("%s has %d folders, and the limit is %d", b.Store, len(names), maxFolders),
			Remedy: "give the cluster a prefix of its own"}
	}
	byID := map[string]*Folder{}
	folder := func(id string) *Folder {
		if byID[id] == nil {
			byID[id] = &Folder{Cluster: id, Own: id == im.BucketFolder(), Backups: []string{}}
		}
		return byID[id]
	}
	folder(im.BucketFolder())
	eachSegment(im, func(l *meta.RemoteList, s meta.RemoteSegment) {
		f := folder(l.Writer(s.Base))
		f.Segments, f.Bytes = f.Segments+1, f.Bytes+s.Bytes
	})
	unread := false
	for _, id := range names {
		saved, err := backup.ReadUses(ctx, &backup.Bucket{Store: b.Store, Cluster: id, Timeout: b.Timeout, Note: b.Note})
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil:
			folder(id).Problem, unread = err.Error(), true
		case saved != nil:
			folder(id).Backup = &saved.Moment
			for _, other := range saved.Clusters {
				if other != id && slices.Contains(names, other) {
					folder(other).Backups = append(folder(other).Backups, id)
				}
			}
		case isClusterID(meta.ClusterOfFolder(id)):
			folder(id)
		}
	}
	var all []Folder
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		f := byID[id]
		f.Mark = im.RemoteSegments() > 0 && strings.HasPrefix(im.BucketMark(), id+"/")
		if used := f.Own || f.Segments > 0 || f.Mark || len(f.Backups) > 0 || f.Backup != nil; used || !unread {
			f.Used = &used
		}
		all = append(all, *f)
	}
	return all, nil
}

// isClusterID reports whether a name has the form of the id of a cluster. Other folders may belong
// to other programs.
func isClusterID(name string) bool {
	id, err := base64.RawURLEncoding.DecodeString(name)
	return err == nil && len(id) == 16
}

func eachSegment(im *meta.Image, f func(*meta.RemoteList, meta.RemoteSegment)) {
	im.EachRemoteList(func(l *meta.RemoteList) bool {
		for i := range l.Len() {
			f(l, l.At(i))
		}
		return true
	})
}
