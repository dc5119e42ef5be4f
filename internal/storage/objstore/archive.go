package objstore

import (
	"context"
	"errors"
	"slices"
	"strings"
)

// readableClasses are the storage classes whose objects can always be read at once. Google's
// NEARLINE and COLDLINE must not be probed, because Autoclass moves an object that is read back to
// STANDARD. Google's ARCHIVE is readable, too, but Tencent's class of that name is not.
var readableClasses = []string{"", "STANDARD", "STANDARD_IA", "ONEZONE_IA", "REDUCED_REDUNDANCY", "GLACIER_IR", "EXPRESS_ONEZONE", "OUTPOSTS",
	"NEARLINE", "COLDLINE"}

// SurelyReadable reports whether the storage class of the object is known to archive nothing.
func (o Object) SurelyReadable() bool {
	return slices.Contains(readableClasses, strings.ToUpper(o.StorageClass))
}

// TiersByAccess reports whether the object has a class such as INTELLIGENT_TIERING. The store then
// archives each object when it has not been read for months, and its class stays the same. A read
// moves the object back to the most expensive tier.
func (o Object) TiersByAccess() bool {
	return strings.Contains(strings.ToUpper(o.StorageClass), "TIERING")
}

// An ArchiveChecker can tell whether an object is archived without a download.
type ArchiveChecker interface {
	IsArchived(ctx context.Context, o Object) (bool, error)
}

// IsArchived reports whether an entry of a list must be restored before it can be read. It asks the
// store only if the storage class does not tell, and leaves the object in its tier.
func IsArchived(ctx context.Context, s Store, o Object) (bool, error) {
	checker, canAsk := s.(ArchiveChecker)
	if o.Archived() || o.SurelyReadable() || !canAsk {
		return o.Archived(), nil
	}
	return checker.IsArchived(ctx, o)
}

// RefusedAsArchived reports whether a read has failed because the object is archived.
func RefusedAsArchived(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Archived
}
