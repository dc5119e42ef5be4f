package main

import (
	bits "encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/testing/testfile"
	"github.com/millrace/millrace/internal/testing/wait"
)

// Compaction removes records from a batch and keeps the last offset of the batch. If these were the
// last records of the partition, consume -e must not wait for their offsets.
func TestConsumeEndsAtAHole(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := func(address, stdin string, args ...string) string {
		out, said := tool(t, "-b", address).Succeed(stdin, args...)
		return out + said
	}
	server := startServer(t, dir)
	address := server.Kafka
	run(address, "", "topic", "create", "holes")
	run(address, "1\n2\n3\n", "produce", "holes")
	server.Stop()
	log := filepath.Join(dir, "data", "holes-0", "00000000000000000000.log")
	bytes, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	testfile.Write(t, log, withoutLastRecord(t, bytes))
	address = startServer(t, dir).Kafka
	if end := run(address, "", "topic", "describe", "holes"); !strings.Contains(end, "0          1       0      1         1    -    0      3") {
		t.Fatalf("the end is not 3:\n%s", end)
	}
	if got := run(address, "", "consume", "holes", "-e"); got != "1\n2\n" {
		t.Errorf("consume -e printed %q", got)
	}
	if got := run(address, "", "consume", "holes", "-e", "-g", "holes"); got != "1\n2\n" {
		t.Errorf("consume -e -g printed %q", got)
	}
}

// If a broker cannot read a record, consume ends after the timeout. If the client cannot decode a
// record, the records before it are still printed.
func TestConsumeEndsAtDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	address := startServer(t, dir, "millrace.read.validation=false").Kafka // Kafka does not check either
	for _, batch := range []string{"1\n", "2\n", "3\n"} {
		tool(t).Succeed(batch, "produce", "damaged", "-b", address)
	}
	log, err := os.OpenFile(filepath.Join(dir, "data", "damaged-0", "00000000000000000000.log"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var first [12]byte
	if _, err := log.ReadAt(first[:], 0); err != nil {
		t.Fatal(err)
	}
	second := 12 + int64(bits.BigEndian.Uint32(first[8:]))
	// The value, which the broker does not check.
	if _, err := log.WriteAt([]byte{0}, 2*second-2); err != nil {
		t.Fatal(err)
	}
	for _, group := range [][]string{nil, {"-g", "damaged"}} {
		out, said, exit := millrace(t, append([]string{"consume", "damaged", "-e", "-b", address}, group...)...)
		if exit != cli.ExitFailed || out != "1\n" || !strings.Contains(said, "damaged partition 0 cannot be read from offset 1 on: encoded crc") {
			t.Errorf("%v: exit code %d, %q\n%s", group, exit, out, said)
		}
	}
	_, shared, _ := millrace(t, "consume", "damaged", "-g", "shared", "--protocol", "share", "-b", address)
	if _, err := log.WriteAt([]byte{0}, second-2); err != nil {
		t.Fatal(err)
	}
	_, atZero, _ := millrace(t, "consume", "damaged", "-e", "-b", address)
	for _, said := range []string{shared, atZero} {
		if !strings.Contains(said, "millrace: damaged partition 0: encoded crc") {
			t.Errorf("the message does not begin with the cause:\n%s", said)
		}
	}
	if _, err := log.WriteAt([]byte{9}, second+16); err != nil { // no batch has magic 9
		t.Fatal(err)
	}
	tool(t).Succeed("a\nb\n", "produce", "healthy", "-b", address)
	out, said, exit := millrace(t, "consume", "damaged", "healthy", "-o", "1", "-e", "--timeout", "1s", "-b", address)
	if exit != cli.ExitFailed || out != "b\n" || !strings.Contains(said, "damaged partition 0: broker 1 could not read from offset 1 on") {
		t.Errorf("exit code %d, %q\n%s", exit, out, said)
	}
}

// A member takes the records of a fetch in portions, and the client reports the damage with each.
func TestAMemberPrintsAllRecordsBeforeDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	address := startServer(t, dir, "millrace.read.validation=false").Kafka
	before := strings.Repeat("a\n", 350)
	for _, batch := range []string{before, "b\n"} {
		tool(t).Succeed(batch, "produce", "t", "-b", address)
	}
	file := filepath.Join(dir, "data", "t-0", "00000000000000000000.log")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	log, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := log.WriteAt([]byte("c"), int64(strings.LastIndex(string(data), "\x02b\x00")+1)); err != nil {
		t.Fatal(err)
	}
	out, said, exit := millrace(t, "consume", "t", "-g", "g", "-e", "-b", address)
	if exit != cli.ExitFailed || out != before || !strings.Contains(said, "cannot be read from offset 350 on") {
		t.Errorf("exit code %d, %d lines\n%s", exit, strings.Count(out, "\n"), said)
	}
}

// A leader responds without records while its bucket fails. That is not the end of the partition.
func TestConsumeDoesNotEndBeforeRecordsInTheBucket(t *testing.T) {
	t.Parallel()
	dir, bucket := t.TempDir(), filepath.Join(t.TempDir(), "bucket")
	if err := os.Mkdir(bucket, 0o755); err != nil {
		t.Fatal(err)
	}
	address := startServer(t, dir, "millrace.bucket=file://"+bucket, "remote.fetch.max.wait.ms=10").Kafka
	tool(t).Succeed("", "topic", "create", "t", "-c", "remote.storage.enable=true", "-c", "segment.ms=1", "-c", "local.retention.bytes=1", "-b", address)
	for _, batch := range []string{"1\n", "2\n"} {
		tool(t).Succeed(batch, "produce", "t", "-b", address)
	}
	wait.For(t, "the local retention", func() bool {
		_, err := os.Stat(filepath.Join(dir, "data", "t-0", "00000000000000000000.log"))
		return err != nil
	})
	if err := os.Rename(bucket, bucket+".away"); err != nil {
		t.Fatal(err)
	}
	out, said, exit := millrace(t, "consume", "t", "-e", "--timeout", "1s", "-b", address)
	if exit != cli.ExitFailed || out != "" || !strings.Contains(said, "could not read from offset 0 on for 1s: the records are in the bucket") {
		t.Errorf("exit code %d, %q\n%s", exit, out, said)
	}
	if err := os.Rename(bucket+".away", bucket); err != nil {
		t.Fatal(err)
	}
	if out, _ := tool(t).Succeed("", "consume", "t", "-e", "-b", address); out != "1\n2\n" {
		t.Errorf("consume -e printed %q", out)
	}
}

// withoutLastRecord removes the last record from the only batch of a log.
func withoutLastRecord(t *testing.T, log []byte) []byte {
	var batch kmsg.RecordBatch
	if err := batch.ReadFrom(log[:12+bits.BigEndian.Uint32(log[8:])]); err != nil || batch.NumRecords != 3 || batch.Attributes != 0 {
		t.Fatalf("not one plain batch of three records: %v, %+v", err, batch)
	}
	kept := batch.Records
	for range batch.NumRecords - 1 {
		length, n := bits.Varint(kept)
		kept = kept[n+int(length):]
	}
	batch.Records = batch.Records[:len(batch.Records)-len(kept)]
	batch.NumRecords--
	batch.Length -= int32(len(kept))
	out := batch.AppendTo(nil)
	bits.BigEndian.PutUint32(out[17:], crc32.Checksum(out[21:], crc32.MakeTable(crc32.Castagnoli)))
	return out
}
