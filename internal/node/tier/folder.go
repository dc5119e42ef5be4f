package tier

import (
	"context"
	"errors"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
)

// errNewFolder means that the caller should try again soon.
var errNewFolder = errors.New("the controller has not chosen the folder of the cluster yet")

// chooseFolder asks the controller for a folder of its own, if another cluster may have the same
// id. It returns an error until the image has that folder. During an upgrade the old folder stays
// in use.
func (b *bucket) chooseFolder(im *meta.Image) error {
	switch {
	case b.hasFolder.Load():
		return nil
	case !im.NeedsBucketFolder():
		b.hasFolder.Store(im.ClusterID() != "")
		return nil
	case im.ReachableLevel() < meta.FolderLevel:
		return nil
	}
	if !b.choosing.Swap(true) {
		change := &meta.RemoteChange{Folder: &meta.BucketFolderChange{Random: b.s.o.Rand()}}
		b.s.o.Commit(change, func(error) { b.choosing.Store(false) }) // the next call sees the result
	}
	return errNewFolder
}

// isShared reports whether the folder of a mark has another one. Each cluster writes its mark
// before its first segment. The other mark may also be a rejected proposal of one of this cluster's
// nodes.
func (b *bucket) isShared(mark string) (shared bool, err error) {
	err = b.do(deleting, func(ctx context.Context, s objstore.Store) error {
		return s.List(ctx, remote.MarkPrefix(remote.FolderOfMark(mark)), func(o objstore.Object) error {
			shared = shared || o.Name != mark
			return nil
		})
	})
	return shared, err
}
