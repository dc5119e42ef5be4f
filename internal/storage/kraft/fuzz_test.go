package kraft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/fuzz/blind"
	"github.com/millrace/millrace/internal/storage/topicrecords"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/record"
)

// Any bytes are read or refused without a panic, also by an image that has a topic. If a record is
// written again, its bytes survive another round unchanged.
func FuzzKraftRecord(f *testing.F) {
	p := meta.Partition{Replicas: []int32{1, 2}, ISR: []int32{1}, Leader: 1, Dirs: []wire.UUID{{9}, {8}}}
	topic := []meta.Record{meta.TopicRecord{Name: "orders", ID: id}, meta.PartitionRecord{TopicID: id, Partition: p}}
	image, err := meta.Empty().Apply(topic, 0)
	if err != nil {
		f.Fatal(err)
	}
	for _, r := range append(topic, meta.ProducerIDsRecord{Next: 5}, meta.FeatureLevelRecord{Name: "group.version", Level: 1},
		meta.ConfigRecord{Resource: meta.Resource{Type: meta.TopicResource, Name: "orders"}, Name: "a", Value: "b"}) {
		b, err := encode(r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add(withHeader(removeTopicRecord, 0, &topicrecords.RemoveTopicRecord{TopicID: id}))
	f.Add(withHeader(partitionChangeRecord, 2, &topicrecords.PartitionChangeRecord{TopicID: id, Leader: 2, ISR: []int32{2}, ELR: []int32{1}}))
	blind.Fuzz(f, func(t testing.TB, b []byte) {
		r, _, err := decode(b)
		if r == nil || err != nil {
			return
		}
		_, _ = image.Apply([]meta.Record{r}, 1)
		written, err := encode(r)
		if err != nil {
			return // this package only reads this kind
		}
		if r, _, err = decode(written); err != nil {
			t.Fatalf("%x is written as %x, which is refused: %v", b, written, err)
		}
		if again, _ := encode(r); !bytes.Equal(again, written) {
			t.Fatalf("%x is written as %x, and then as %x", b, written, again)
		}
	})
}

// Any batches are read or refused as a metadata log. If a clean log is accepted, it gives the same
// image after a crash of Kafka, and as the file from which Kafka creates a new log.
func FuzzKraftLog(f *testing.F) {
	file, err := Bootstrap([]meta.Record{meta.TopicRecord{Name: "orders", ID: id},
		meta.PartitionRecord{TopicID: id, Partition: meta.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}}, 1)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(file)
	f.Add(file[:len(file)-3])
	dir := f.TempDir()
	log, clean := filepath.Join(dir, DirName, "00000000000000000000.log"), filepath.Join(dir, CleanName)
	if err := errors.Join(os.Mkdir(filepath.Dir(log), 0o755), os.Symlink(log, filepath.Join(dir, BootstrapName))); err != nil {
		f.Fatal(err)
	}
	blind.Fuzz(f, func(t testing.TB, content []byte) {
		content = bytes.Clone(content)
		for b, rest, err := record.Next(content); err == nil; b, rest, err = record.Next(rest) {
			binary.BigEndian.PutUint32(b[17:], record.CRC32C(b[21:]))
		}
		if err := errors.Join(os.WriteFile(log, content, 0o644), os.WriteFile(clean, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
		want, cleanErr := Read(dir)
		if err := os.Remove(clean); err != nil {
			t.Fatal(err)
		}
		for _, read := range []func(string) (*Metadata, error){Read, ReadBootstrap} {
			if got, err := read(dir); cleanErr == nil && (err != nil || got.Image.String() != want.Image.String()) {
				t.Fatalf("a clean log gives\n%s\nand the same bytes also give %v, %v", want.Image, got, err)
			}
		}
	})
}
