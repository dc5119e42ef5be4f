package backup

import (
	"context"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/security/certs"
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
	data[len(data)/8] ^= 0x80 // in the PEM text of a key, this is no valid character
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

func TestADamagedUploadOfTheAuthorityLeavesItsKey(t *testing.T) {
	t.Parallel()
	a, err := certs.NewAuthority(authorityCommonName, time.Now())
	must(t, err)
	key, err := a.Secret()
	must(t, err)
	issued, err := a.Issue(pkix.Name{CommonName: "node"}, []string{"localhost"}, time.Now())
	must(t, err)
	block, _ := pem.Decode(issued[strings.Index(string(issued), "-----BEGIN CERTIFICATE"):])
	b := newBucket(t)
	for _, damages := range []string{"no name", authoritySpareFolder, authorityName, authoritySpareFolder, "no name"} {
		bucket := b.of("")
		bucket.Store = uncheckedStore{b.objects, damages}
		f, err := createObjects(t.Context(), bucket, "cluster")
		must(t, err)
		if err := f.replace(authorityName, key); errors.Is(err, errArrivedDamaged) == (damages == "no name") {
			t.Errorf("damage in %s gives %v", damages, err)
		}
		if got, err := f.readAuthority(&manifest{Certificate: block.Bytes}); !slices.Equal(got, key) {
			t.Errorf("after damage in %s the key is lost: %v", damages, err)
		}
		f.close()
	}
	if left := b.names(authoritySpareFolder); len(left) > 0 {
		t.Errorf("the bucket keeps %v", left)
	}
}
