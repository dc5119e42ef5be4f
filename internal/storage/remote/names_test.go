package remote_test

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/remote"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

func TestPartitionOfAnObject(t *testing.T) {
	want := &meta.RemoteList{Topic: "a-b.c", TopicID: wire.UUID{0xfb, 0xef}, Partition: 12, Generation: 3} // the id begins with hyphens
	object := remote.PartitionFolder("id", want, want.Generation) + "x/index"
	if got, ok := remote.PartitionOf("id", object); !ok || remote.PartitionFolder("id", got, got.Generation)+"x/index" != object || got.Topic != want.Topic {
		t.Errorf("%s gives %v, %t", object, got, ok)
	}
	for _, change := range [][2]string{{"id/", "other/"}, {"/12.", "/012."}, {"/12.", "/-1."}, {"/12.", "/2147483647."}, {".3/", ".0/"}, {"a-b.c", ""}, {"AA/", "/"}} {
		other := strings.Replace(object, change[0], change[1], 1)
		if _, ok := remote.PartitionOf("id", other); ok {
			t.Errorf("%s is accepted", other)
		}
	}
}
