package backup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// uncheckedStore ignores checksums, and keeps damaged bytes for the names with a text.
type uncheckedStore struct {
	objstore.Store
	damages string
}

var errArrivedDamaged = errors.New("the object has arrived damaged")

func (uncheckedStore) ChecksUploads() bool { return false }

func (s uncheckedStore) Put(ctx context.Context, name string, data []byte) error {
	if !strings.Contains(name, s.damages) {
		return s.Store.Put(ctx, name, data)
	}
	data = slices.Clone(data)
	data[len(data)/2] ^= 1
	return errors.Join(errArrivedDamaged, s.Store.Put(ctx, name, data))
}

func TestADamagedUploadOfTheManifestLeavesABackup(t *testing.T) {
	t.Parallel()
	n, b := serve(t, t.TempDir()), newBucket(t)
	save := func(damages string) error {
		for _, lock := range b.names("/locks/") {
			must(t, b.objects.Delete(t.Context(), lock))
		}
		_, _, err := n.save(t.Context(), "", func(o *Options) {
			o.Bucket = b.of("")
			o.Bucket.Store = uncheckedStore{b.objects, damages}
		})
		return err
	}
	n.create("t", 1)
	n.write("t", 0, "a=1")
	must(t, save("no name"))
	n.write("t", 0, "b=1")
	for _, damages := range []string{manifestName, spareFolder} {
		if err := save(damages); !errors.Is(err, errArrivedDamaged) {
			t.Fatalf("damage in %s gives %v", damages, err)
		}
		b.restored("", noProgress, n.read())
	}
	if !b.noted("its spare copy is used") {
		t.Error("no note names the damaged manifest")
	}
	n.write("t", 0, "c=1")
	must(t, save("no name"))
	b.restored("", noProgress, n.read())
	if left := b.names(spareFolder); len(left) > 0 {
		t.Errorf("the bucket keeps %v", left)
	}
}
