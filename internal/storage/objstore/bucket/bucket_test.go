package bucket_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/storage/objstore/bucket"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestCheck(t *testing.T) {
	type options = bucket.Options
	for o, want := range map[options]string{
		{}: "",
		{Credentials: "default", Checksum: "crc32c"}: "",
		{URL: "s3://name"}:                           "",
		{URL: "file:///mnt/a b@c"}:                   "",
		{URL: "S3://name/a@b/c/", Endpoint: "http://[::1]:9000/", Region: "auto", Credentials: "instance", Checksum: "md5"}: "",

		{URL: "name/prefix"}:                                   "write it like s3://name/prefix",
		{URL: "gs://name"}:                                     "not the URL of a bucket",
		{URL: "https://s3.example.com/name"}:                   "set the server as the endpoint",
		{URL: "s3://"}:                                         "not the name of a bucket",
		{URL: "s3://host:9000/name"}:                           "belong in the endpoint",
		{URL: "s3://name/a/../b"}:                              "not a prefix",
		{URL: "s3://name/" + strings.Repeat("x", 513)}:         "the limit is 512",
		{URL: "s3://key:hunter2/x@name"}:                       "a password",
		{URL: "s3://name?secret=hunter2"}:                      "a query",
		{URL: "file://dir"}:                                    "three slashes",
		{URL: "file:///dir", Region: "auto"}:                   "only on a bucket in S3",
		{Endpoint: "http://host"}:                              "only on a bucket in S3",
		{URL: "s3://name", Endpoint: "s3://name"}:              "the URL of a bucket, not that of a server",
		{URL: "s3://name", Endpoint: "host:9000"}:              "http://127.0.0.1:9000",
		{URL: "s3://name", Endpoint: "http://host:90000"}:      "65535",
		{URL: "s3://name", Endpoint: "http://key:hunter2@h/x"}: "a password",
		{URL: "s3://name", Region: "EU (Frankfurt)"}:           "such as eu-central-1",
		{URL: "s3://name", Credentials: "key:hunter2"}:         "neither default nor instance",
		{URL: "s3://name", Checksum: "sha1"}:                   "crc32c or md5",
		{URL: "s3://name", Addressing: "host"}:                 "use path or virtual",
		{URL: "s3://name", Encryption: "hunter2"}:              "not AES256, aws:kms or aws:kms:dsse",
		{URL: "s3://name", Encryption: "aws:kms="}:             "name a key of KMS",
		{URL: "file:///dir", Encryption: "AES256"}:             "only on a bucket in S3",

		{URL: "s3://name", Addressing: "virtual", Endpoint: "http://127.0.0.1"}: "is an IP address",
		{URL: "s3://one.two", Addressing: "virtual", Endpoint: "https://host"}:  `cannot have "one.two"`,
	} {
		if err := o.Check(); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%+v gives %v, want %q", o, err, want)
		}
	}
}

func TestIsURL(t *testing.T) {
	for argument, want := range map[string]bool{"s3://a": true, "gs://a": true, "s3:/a": true, "file:/a": true, "/a": false, "a:b": false, "./s3://a": false} {
		if bucket.IsURL(argument) != want {
			t.Errorf("%q: want %t", argument, want)
		}
	}
}

func TestProbe(t *testing.T) {
	storetest.SetEnv(t)
	server := storetest.NewServer(t, nil)
	probe := func(o bucket.Options) string {
		s, err := bucket.Open(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		var steps []string
		for _, f := range bucket.Probe(t.Context(), s, wait.Limit) {
			steps = append(steps, f.Step)
			if f.Err != nil {
				steps = append(steps, "failed")
			}
		}
		return strings.Join(steps, " ")
	}
	remote := bucket.Options{URL: server.URL("prefix"), Endpoint: server.Endpoint}
	if got := probe(bucket.Options{URL: "file://" + t.TempDir()}); got != "put get list delete" {
		t.Errorf("a directory: %s", got)
	}
	if got := probe(remote); got != "put get list checksum delete" || len(storetest.Sizes(t, server, "")) > 0 {
		t.Errorf("S3: %s; it leaves %v", got, storetest.Sizes(t, server, ""))
	}
	server.SetHook(func(kind storetest.Kind, _ string) error {
		if kind == storetest.List {
			return storetest.ErrInjected
		}
		return nil
	})
	if got := probe(remote); got != "put get list failed checksum delete" {
		t.Errorf("S3 without lists: %s", got)
	}
	server.LoseAnswers(true)
	if probe(remote) != "put failed" {
		t.Error("the probe goes on after a failed put")
	}
}

func TestProbeOfEachStore(t *testing.T) {
	storetest.SetEnv(t)
	server := storetest.NewServer(t, nil)
	failures := func(profile storetest.Profile, encryption string) (text string) {
		s, err := bucket.Open(t.Context(),
			bucket.Options{URL: server.URL("prefix"), Endpoint: storetest.NewProxy(t, server.Endpoint, profile).Endpoint, Encryption: encryption})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range bucket.Probe(t.Context(), s, wait.Limit) {
			if f.Err != nil {
				text += fmt.Sprintf("%s, warning %t: %v\n", f.Step, f.Warning, f.Err)
			}
		}
		return text
	}
	for name, profile := range storetest.Profiles {
		if got := failures(profile, profile.Encryption); got != "" {
			t.Errorf("%s: %s", name, got)
		}
	}
	for profile, want := range map[storetest.Profile]string{
		{Encryption: "AES256"}:                  "millrace.bucket.encryption to AES256",
		{Encryption: "aws:kms"}:                 "millrace.bucket.encryption to aws:kms",
		{MaxBodyBytes: 1 << 20}:                 "refuses an object of this size",
		{IgnoresCRC32C: true, IgnoresMD5: true}: "checksum, warning true",
	} {
		if got := failures(profile, ""); !strings.Contains(got, want) {
			t.Errorf("%+v gives %q, want %q", profile, got, want)
		}
	}
	if left := storetest.Sizes(t, server, ""); len(left) > 0 {
		t.Errorf("the probes leave %v", left)
	}
}

// A blank at the end of the URL must not choose another prefix.
func TestBlanksAroundSettingsAreIgnored(t *testing.T) {
	storetest.SetEnv(t)
	s, err := bucket.Open(t.Context(), bucket.Options{URL: " s3://name/prefix ", Endpoint: "http://127.0.0.1:1\r", Region: "auto\n"})
	if err != nil || s.String() != "s3://name/prefix" {
		t.Errorf("got %q, %v", s, err)
	}
}
