package tier

import (
	"context"
	"sync"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// backupManifest is the object that millrace backup writes last, in the folder of the cluster.
const backupManifest = "/backup/manifest.json"

// Backup describes the last backup of the cluster in its own bucket.
type Backup struct {
	At      int64  // ms since 1970 by the clock of the store; 0: there is none
	Problem string // why it is unknown
}

// checker asks the bucket on behalf of metrics and health checks. So a node that nobody watches
// sends no such request.
type checker struct {
	mu        sync.Mutex
	done      chan struct{} // closed when the last check ends; nil: there was no check
	running   bool
	checkedAt int64   // ms
	backup    *Backup // nil unless this node was the controller at the last check
}

// Check reads the mark of the bucket, unless the last check is younger than maxAge ms. The
// controller's node also looks for the last backup. Status has the results when the channel is
// closed. That never happens after Stop. Check does not block.
func (s *Service) Check(maxAge int64) <-chan struct{} {
	c, controls := &s.checker, s.o.Controls()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running || (c.done != nil && s.o.Now()-c.checkedAt < maxAge && controls == (c.backup != nil)) {
		return c.done
	}
	done := make(chan struct{})
	c.done, c.running = done, true
	s.o.Go(func() {
		defer close(done)
		_, err := s.bucket.checkMark(s.image.Load()) // the bucket has noted the error
		var backup *Backup
		if controls && err != nil {
			backup = &Backup{Problem: err.Error()}
		} else if controls {
			backup = s.findBackup()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.running = false
		c.checkedAt = s.o.Now()
		c.backup = backup
	})
	return done
}

// findBackup lists the manifest, which may be too large to read. It does not use bucket.do, because
// its success must not hide that deletions fail.
func (s *Service) findBackup() *Backup {
	name, found := s.image.Load().BucketFolder()+backupManifest, &Backup{}
	objects, err := s.bucket.open(s.bucket.ctx)
	if err == nil {
		err = objstore.Watch(s.bucket.ctx, objects, patience, func(ctx context.Context) error {
			return objects.List(ctx, name, func(o objstore.Object) error {
				if o.Name == name {
					found.At = max(o.Modified.UnixMilli(), 1)
				}
				return nil
			})
		})
	}
	if err != nil {
		return &Backup{Problem: err.Error()}
	}
	return found
}
