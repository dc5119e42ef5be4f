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
// The key of the certificate authority has its own spares, because a later call may not write it.

const (
	spareFolder          = "spare/"
	authoritySpareFolder = "spare-authority/"
)

// needsSpare reports whether the store may accept a damaged upload. The lock has tested it.
func (o *objects) needsSpare() bool {
	s, ok := o.bucket.Store.(interface{ ChecksUploads() bool })
	return ok && !s.ChecksUploads()
}

// replaceManifest writes the manifest, with a spare copy if the store needs one.
func (o *objects) replaceManifest(text []byte) error {
	hasSpare := o.needsSpare()
	if hasSpare {
		if err := o.putSpare(spareFolder, text); err != nil {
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
		o.removeSpares(spareFolder, manifestName)
	}
	return nil
}

// replaceAuthority writes the key of the certificate authority, with a spare copy if the store
// needs one.
func (o *objects) replaceAuthority(text []byte) error {
	if !o.needsSpare() {
		return o.put(authorityName, text)
	}
	if err := o.putSpare(authoritySpareFolder, text); err != nil {
		return err
	}
	if err := o.put(authorityName, text); err != nil {
		return err
	}
	o.removeSpares(authoritySpareFolder, authorityName)
	return nil
}

func (o *objects) putSpare(folder string, text []byte) error {
	if err := o.put(fmt.Sprintf("%s%016x", folder, rand.Uint64()), text); err != nil {
		return err
	}
	return o.lease.confirm()
}

// removeSpares empties the folder with the spare copies of a file.
func (o *objects) removeSpares(folder, file string) {
	spares, err := o.list(folder)
	if err == nil {
		err = inParallel(slices.Collect(maps.Keys(spares)), o.remove)
	}
	if err != nil {
		o.bucket.Note(fmt.Sprintf("a spare copy of %s could not be removed: %v", file, err))
	}
}

// readSpareAuthority returns a spare copy of the key that has issued a certificate, or nil.
func (o *objects) readSpareAuthority(certificate []byte) []byte {
	spares, _ := o.list(authoritySpareFolder) // Without a spare, the caller reports the damaged key.
	for name := range spares {
		if text, err := o.readFile(name); err == nil && checkAuthority(text, certificate) == nil {
			o.bucket.Note(fmt.Sprintf("%s/%s is damaged, so its spare copy is used; a backup with --authority replaces it", o.store, authorityName))
			return text
		}
	}
	return nil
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
