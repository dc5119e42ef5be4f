package backup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// A store that ignores checksums replaces the manifest before Put notices a changed byte. If the call
// ends then, the only manifest is damaged. So such a store first gets a proven spare copy, which
// stays until a manifest is proven. Its name is new, because a reader may depend on an earlier spare.

const spareFolder = "spare/"

// needsSpare reports whether the store may accept a damaged upload. The lock has tested it.
func (o *objects) needsSpare() bool {
	s, ok := o.bucket.Store.(interface{ ChecksUploads() bool })
	return ok && !s.ChecksUploads()
}

// replaceManifest writes the manifest, with a spare copy if the store needs one.
func (o *objects) replaceManifest(text []byte) error {
	hasSpare := o.needsSpare()
	if hasSpare {
		if err := o.put(fmt.Sprintf("%s%016x", spareFolder, rand.Uint64()), text); err != nil {
			return err
		}
		if err := o.lease.confirm(); err != nil {
			return err
		}
	}
	if err := o.put(manifestName, text); err != nil {
		o.manifestInDoubt = true
		o.cancel(err) // Nothing may be deleted.
		o.bucket.Note(fmt.Sprintf("the new %s may still arrive, so the lock of this call stays for %v", manifestName, leaseTime))
		return err
	}
	if hasSpare {
		if err := o.removeSpares(); err != nil {
			o.bucket.Note(fmt.Sprintf("a spare copy of %s could not be removed: %v", manifestName, err))
		}
	}
	return nil
}

func (o *objects) removeSpares() error {
	spares, err := o.list(spareFolder)
	if err != nil {
		return err
	}
	return inParallel(slices.Collect(maps.Keys(spares)), o.remove)
}

// readSpare returns the newest spare copy that is intact, or nil.
func (o *objects) readSpare() (newest *manifest) {
	spares, _ := o.list(spareFolder) // Without a spare, the caller reports the damaged manifest.
	for name := range spares {
		text, err := o.readFile(name)
		if err != nil {
			continue
		}
		if m, err := decodeManifest(text); err == nil && (newest == nil || m.Moment.After(newest.Moment)) {
			newest = m
		}
	}
	if newest != nil {
		o.bucket.Note(fmt.Sprintf("%s/%s is damaged, so its spare copy is used; the next backup replaces it", o.store, manifestName))
	}
	return newest
}
