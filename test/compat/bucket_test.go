//go:build compat

package compat

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/bucket"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestBucketOfRclone(t *testing.T)    { checkS3Server(t, startRclone(t)) }
func TestBucketOfSeaweedFS(t *testing.T) { checkS3Server(t, startSeaweedFS(t)) }

func checkS3Server(t *testing.T, s *s3Server) {
	t.Run("contract", func(t *testing.T) { storetest.Contract(t, s.open("contract")) })
	t.Run("probe", func(t *testing.T) { checkProbe(t, s) })
	t.Run("mistakes", func(t *testing.T) { checkMistakes(t, s) })
	for name, profile := range storetest.Profiles {
		t.Run("behind a proxy like "+name, func(t *testing.T) { checkProfile(t, s, profile) })
	}
	checkBackupInS3(t, s)
}

// Both servers ignore a CRC-32C, and check an MD5.
func checkProbe(t *testing.T, s *s3Server) {
	for _, checksum := range []string{"", "crc32c", "md5"} {
		objects, err := bucket.Open(t.Context(), bucket.Options{URL: s.url("probe"), Endpoint: s.endpoint, Checksum: checksum})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range bucket.Probe(t.Context(), objects, wait.Limit) {
			if ignored := f.Step == "checksum" && checksum == "crc32c"; f.Warning != ignored || (f.Err != nil) != ignored {
				t.Errorf("with %s: %+v", checksum, f)
			}
		}
	}
}

func checkProfile(t *testing.T, s *s3Server, profile storetest.Profile) {
	objects, err := bucket.Open(t.Context(),
		bucket.Options{URL: s.url("profile"), Endpoint: storetest.NewProxy(t, s.endpoint, profile).Endpoint, Encryption: profile.Encryption})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range bucket.Probe(t.Context(), objects, wait.Limit) {
		if f.Err != nil {
			t.Errorf("%+v", f)
		}
	}
}

func checkMistakes(t *testing.T, s *s3Server) {
	for _, c := range []struct {
		url, variable string
		exit          int
		want          string
	}{
		{s.url("x"), "AWS_ACCESS_KEY_ID=wrong-key", 6, "AWS_ACCESS_KEY_ID"},
		{s.url("x"), "AWS_SECRET_ACCESS_KEY=wrong-key", 6, "AWS_SECRET_ACCESS_KEY"},
		{s.url("x"), "AWS_ENDPOINT_URL=" + strings.Replace(s.endpoint, "http", "https", 1), 1, "does not use TLS"},
		{"s3://no-such-bucket/x", "AWS_REGION=us-east-1", 1, `has no bucket "no-such-bucket"`},
		{s.url("x"), "AWS_REGION=us-east-1", 1, "has no backup"},
	} {
		tool := brokertest.Tool{T: t, Program: millrace, Env: append(storetest.Env(), "AWS_ENDPOINT_URL="+s.endpoint, c.variable)}
		if out := tool.Must(c.exit, "backup verify "+c.url, c.want); strings.Contains(out, "wrong-key") || strings.Contains(out, storetest.SecretAccessKey) {
			t.Errorf("the message has a key: %s", out)
		}
	}
	missing, err := bucket.Open(t.Context(), bucket.Options{URL: "s3://no-such-bucket", Endpoint: s.endpoint})
	if err == nil {
		_, err = missing.Get(t.Context(), "x", nil, 1)
	}
	if err == nil || errors.Is(err, objstore.ErrNotFound) {
		t.Errorf("an object in a missing bucket gives %v", err)
	}
}

// Three nodes are saved twice, with a kill of the S3 server between the calls.
func checkBackupInS3(t *testing.T, s *s3Server) {
	c := newTrio(t, false)
	c.found()
	addr := strings.Join(c.addresses, ",")
	topic, tool := fresh(t, addr, "saved", 3), brokertest.Tool{T: t, Program: millrace}.With("--bucket-endpoint", s.endpoint)
	var want []string
	save := func() {
		var records []*kgo.Record
		for range 3000 {
			want = append(want, fmt.Sprintf("%06d", len(want)))
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(want[len(want)-1]), Value: bytes.Repeat([]byte("x"), 1000)})
		}
		brokertest.Produce(t, c.client(kgo.ProducerBatchCompression(kgo.NoCompression())), records...)
		tool.Must(0, "backup "+s.url("prod")+" -b "+addr, "complete up to")
	}
	save()
	s.kill()
	tool.Must(1, "backup "+s.url("prod")+" --timeout 2s -b "+addr, s.endpoint+" refuses the connection")
	s.start()
	save()
	tool.Must(0, "backup verify "+s.url("prod"), "is intact")
	data := t.TempDir()
	tool.Must(0, "restore "+s.url("prod")+" --data-dir "+data)
	var got []string
	for _, r := range committedRecords(t, startMillrace(t, data).Kafka, topic) {
		got = append(got, string(r.Key))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the restored node has %d records, want %d", len(got), len(want))
	}
}
