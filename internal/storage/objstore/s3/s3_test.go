package s3_test

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/s3"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/wait"
)

func open(t *testing.T, o s3.Options) *s3.Store {
	t.Helper()
	if o.Bucket == "" {
		o.Bucket = storetest.Bucket
	}
	s, err := s3.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func serve(t *testing.T, handler http.HandlerFunc) (endpoint string) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) || errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("got %v, want an error with %q", err, part)
		}
	}
}

func TestContract(t *testing.T) {
	storetest.SetEnv(t)
	for _, o := range []s3.Options{{}, {Prefix: "some/prefix", MD5: true}} {
		server := storetest.NewServer(t, nil)
		server.PageSize, o.Endpoint = 2, server.Endpoint
		storetest.Contract(t, open(t, o))
	}
}

func TestResponsesAreExplainedWithoutSecrets(t *testing.T) {
	storetest.SetEnv(t)
	t.Setenv("AWS_SESSION_TOKEN", "the-token")
	page := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			w.WriteHeader(status)
			fmt.Fprint(w, "<html><body>Welcome<br></body></html>")
		}
	}
	var signature atomic.Value
	signature.Store("none yet")
	refuse := func(status int, code string, header ...string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if len(header) > 0 {
				w.Header().Set(header[0], header[1])
			}
			_, sent, _ := strings.Cut(r.Header.Get("Authorization"), "Signature=")
			signature.Store(sent)
			storetest.WriteError(w, status, code,
				"\u009b31m\n"+sent+" "+storetest.SecretAccessKey+" "+r.Header.Get("X-Amz-Security-Token")+" "+r.Header.Get("Authorization")+strings.Repeat(" x", 9000))
		}
	}
	for _, c := range []struct {
		handler   http.HandlerFunc
		want      string
		temporary bool
	}{
		{refuse(403, "InvalidAccessKeyId"), "does not know the access key id; correct AWS_ACCESS_KEY_ID", false},
		{refuse(403, "SignatureDoesNotMatch"), "secret access key is wrong; correct AWS_SECRET_ACCESS_KEY", false},
		{refuse(403, "AccessDenied"), "s3:ListBucket", false},
		{refuse(400, "ExpiredToken"), "renew AWS_SESSION_TOKEN", false},
		{refuse(404, "NoSuchBucket"), `has no bucket "test-bucket"; create`, false},
		{refuse(301, "PermanentRedirect", "X-Amz-Bucket-Region", "eu-west-1"), "in the region eu-west-1, not in us-east-1; set the region", false},
		{refuse(400, "AuthorizationHeaderMalformed"), "refuses the region us-east-1", false},
		{refuse(403, "RequestTimeTooSkewed", "Date", time.Now().Add(-90*time.Minute).UTC().Format(http.TimeFormat)), "differ by 1h30m", false},
		{refuse(400, "Novel"), "HTTP status 400, Novel", false},
		{refuse(503, "SlowDown"), "SlowDown", true},
		{page(502), "HTTP status 502", true},
		{page(404), "does not respond like an S3 server", false},
		{page(200), "does not respond like an S3 server", false},
	} {
		s := open(t, s3.Options{Endpoint: serve(t, c.handler)})
		for _, request := range []func() error{
			func() error { _, err := s.Get(t.Context(), "x", nil, 100); return err },
			func() error { return s.Put(t.Context(), "x", []byte("x")) },
			func() error { return s.List(t.Context(), "", nil) },
		} {
			err := request()
			wantError(t, err, c.want, "s3://test-bucket/")
			message := fmt.Sprint(err)
			for _, secret := range []string{storetest.AccessKeyID, storetest.SecretAccessKey, "the-token", signature.Load().(string), "\u009b", "\n"} {
				if strings.Contains(message, secret) {
					t.Errorf("%q has %q", message, secret)
				}
			}
			if objstore.Temporary(err) != c.temporary || len(message) > 700 {
				t.Errorf("temporary is %t for %q", !c.temporary, message)
			}
		}
	}
}

func TestConnectionsAreExplained(t *testing.T) {
	storetest.SetEnv(t)
	server := storetest.NewServer(t, nil)
	secure := httptest.NewUnstartedServer(server)
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	secure.StartTLS()
	defer secure.Close()
	closed := httptest.NewServer(server)
	closed.Close()
	put := func(endpoint string) error { return open(t, s3.Options{Endpoint: endpoint}).Put(t.Context(), "x", nil) }
	wantError(t, put(closed.URL), closed.URL+" refuses the connection; check the endpoint")
	wantError(t, put(strings.Replace(server.Endpoint, "http", "https", 1)), "does not use TLS", "with http://")
	wantError(t, put(strings.Replace(secure.URL, "https", "http", 1)), "http:// and https://")
	wantError(t, put(secure.URL), "certificate of "+secure.URL, "AWS_CA_BUNDLE")

	bundle := filepath.Join(t.TempDir(), "ca.pem")
	t.Setenv("AWS_CA_BUNDLE", bundle)
	_, err := s3.Open(t.Context(), s3.Options{Bucket: "b", Endpoint: secure.URL})
	wantError(t, err, "AWS_CA_BUNDLE", "ca.pem")
	if err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := put(secure.URL); err != nil {
		t.Error(err)
	}
}

func TestEndpointAndRegionOfTheEnvironment(t *testing.T) {
	storetest.SetEnv(t)
	if got := open(t, s3.Options{DefaultEndpoint: "http://127.0.0.1:1"}).Endpoint(); got != "http://127.0.0.1:1" {
		t.Errorf("the default endpoint gives %q", got)
	}
	_, err := s3.Open(t.Context(), s3.Options{Bucket: "b"})
	wantError(t, err, "the region of s3://b is not set", "AWS_REGION")
	t.Setenv("AWS_ENDPOINT_URL", "http://user:hunter2@127.0.0.1:1")
	if _, err = s3.Open(t.Context(), s3.Options{Bucket: "b"}); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("an endpoint with a password gives %v", err)
	}
	t.Setenv("AWS_ENDPOINT_URL_S3", storetest.NewServer(t, nil).Endpoint)
	if err := open(t, s3.Options{DefaultEndpoint: "http://127.0.0.1:1"}).Put(t.Context(), "x", nil); err != nil {
		t.Error(err)
	}
}

// The variables lead the SDK to a server of this test in place of the metadata addresses.
func TestOnlyInstanceAsksTheMetadataAddress(t *testing.T) {
	storetest.SetEnv(t)
	var asked atomic.Int32
	metadata := serve(t, func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
		if !strings.HasSuffix(r.URL.Path, "/role") {
			fmt.Fprint(w, "role")
			return
		}
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}`, storetest.AccessKeyID)
	})
	for name, value := range map[string]string{"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": "", "AWS_EC2_METADATA_DISABLED": "false",
		"AWS_EC2_METADATA_SERVICE_ENDPOINT": metadata, "AWS_DEFAULTS_MODE": "auto"} {
		t.Setenv(name, value)
	}
	endpoint := storetest.NewServer(t, nil).Endpoint
	for container, want := range map[string]string{"": "there are no credentials", metadata + "/role": "metadata address of the container"} {
		t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", container)
		wantError(t, open(t, s3.Options{Endpoint: endpoint}).Put(t.Context(), "x", nil), want, "to instance")
		if n := asked.Load(); n > 0 {
			t.Errorf("the default has made %d requests for credentials", n)
		}
		if err := open(t, s3.Options{Endpoint: endpoint, Instance: true}).Put(t.Context(), "x", nil); err != nil || asked.Swap(0) == 0 {
			t.Errorf("instance gives %v", err)
		}
	}
}

func TestBodiesThatStallOrLackALength(t *testing.T) {
	storetest.SetEnv(t)
	ctx, cancel := context.WithCancel(t.Context())
	s := open(t, s3.Options{Endpoint: serve(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "chunked") {
			w.Header().Set("Content-Length", "100")
		}
		fmt.Fprint(w, "0123456789")
		w.(http.Flusher).Flush()
		if strings.HasSuffix(r.URL.Path, "stalls") {
			cancel()
			<-r.Context().Done()
		}
	})})
	if got, err := s.Get(ctx, "chunked", []byte("x"), 10); err != nil || string(got) != "x0123456789" {
		t.Errorf("a body without a length gives %q, %v", got, err)
	}
	if _, err := s.Get(ctx, "chunked", nil, 9); !errors.Is(err, objstore.ErrTooLarge) {
		t.Errorf("a long body without a length gives %v", err)
	}
	if got, err := s.Get(ctx, "short", nil, 100); !objstore.Temporary(err) || len(got) > 0 {
		t.Errorf("a body that is cut gives %q, %v", got, err)
	}
	if _, err := s.Get(ctx, "stalls", nil, 100); !errors.Is(err, context.Canceled) {
		t.Errorf("a body that stalls gives %v", err)
	}
}

func TestBodiesAreNotAllocated(t *testing.T) {
	storetest.SetEnv(t)
	data, dst := make([]byte, 8<<20), make([]byte, 0, 8<<20)
	s := open(t, s3.Options{Endpoint: serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"0"`)
		_, _ = io.Copy(crc32.NewIEEE(), r.Body)
		if r.Method == http.MethodGet {
			w.Header().Set("Content-Length", strconv.Itoa(len(data)))
			_, _ = w.Write(data)
		}
	})})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := s.Get(t.Context(), "x", dst, len(data))
	err = errors.Join(err, s.Put(t.Context(), "x", data))
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; err != nil || n > 1<<20 {
		t.Errorf("a Get and a Put of 8 MiB allocate %d bytes: %v", n, err)
	}
}

func TestSixteenRequestsKeepTheirConnections(t *testing.T) {
	storetest.SetEnv(t)
	objects := storetest.NewServer(t, nil)
	var connections atomic.Int32
	server := httptest.NewUnstartedServer(objects)
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	server.Start()
	defer server.Close()
	s := open(t, s3.Options{Endpoint: server.URL})
	for range 3 {
		objects.Hang()
		var requests sync.WaitGroup
		for range 16 {
			requests.Go(func() {
				if err := s.Delete(t.Context(), "x"); err != nil {
					t.Error(err)
				}
			})
		}
		wait.For(t, "16 requests at once", func() bool { return objects.Hanging() == 16 })
		objects.Release()
		requests.Wait()
	}
	if n := connections.Load(); n != 16 {
		t.Errorf("the requests have used %d connections", n)
	}
}

func TestVariablesMayHaveLineEnds(t *testing.T) {
	storetest.SetEnv(t)
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": storetest.AccessKeyID, "AWS_SESSION_TOKEN": "token", "AWS_REGION": "auto",
		"AWS_ENDPOINT_URL": storetest.NewServer(t, nil).Endpoint,
	} {
		t.Setenv(name, value+"\r\n")
	}
	if err := open(t, s3.Options{}).Put(t.Context(), "x", nil); err != nil {
		t.Error(err)
	}
}

func TestAByteOrderMarkInTheCredentialsIsNamed(t *testing.T) {
	storetest.SetEnv(t)
	file := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(file, []byte("\ufeff[default]\r\naws_access_key_id = a\r\naws_secret_access_key = b\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	o := s3.Options{Bucket: storetest.Bucket, Endpoint: storetest.NewServer(t, nil).Endpoint}
	wantError(t, open(t, o).Put(t.Context(), "x", nil), file, "byte order mark")
	t.Setenv("AWS_PROFILE", "default")
	_, err := s3.Open(t.Context(), o)
	wantError(t, err, file, "byte order mark")
}

// A node takes ErrNotFound for a bucket that works, so it would not report that it deletes nothing.
func TestAnEndpointWithTheNameOfTheBucketIsNamed(t *testing.T) {
	storetest.SetEnv(t)
	s := open(t, s3.Options{Endpoint: storetest.NewServer(t, nil).Endpoint + "/" + storetest.Bucket})
	wantError(t, s.List(t.Context(), "", nil), "has the name of a bucket; remove that name")
}

func TestAListHasTheStorageClass(t *testing.T) {
	storetest.SetEnv(t)
	s := open(t, s3.Options{Endpoint: serve(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `<ListBucketResult><Name>b</Name><IsTruncated>false</IsTruncated>
			<Contents><Key>cold</Key><StorageClass>DEEP_ARCHIVE</StorageClass></Contents>
			<Contents><Key>instant</Key><StorageClass>GLACIER_IR</StorageClass></Contents></ListBucketResult>`)
	})})
	var got string
	err := s.List(t.Context(), "", func(o objstore.Object) error {
		got += fmt.Sprintln(o.StorageClass, o.Archived())
		return nil
	})
	if err != nil || got != "DEEP_ARCHIVE true\nGLACIER_IR false\n" {
		t.Errorf("the list has %q, %v", got, err)
	}
}

func TestIsArchivedLeavesAnObjectInItsTier(t *testing.T) {
	storetest.SetEnv(t)
	requests := make(chan string, 10)
	s := open(t, s3.Options{Endpoint: serve(t, func(w http.ResponseWriter, r *http.Request) {
		requests <- strings.TrimSpace(r.Method + " " + r.Header.Get("Range"))
		switch {
		case strings.HasSuffix(r.URL.Path, "/folder/tier"):
			w.Header().Set("X-Amz-Archive-Status", "ARCHIVE_ACCESS")
		case strings.HasSuffix(r.URL.Path, "/folder/frozen") && r.Method == http.MethodGet:
			storetest.WriteError(w, http.StatusForbidden, "InvalidObjectState", "The operation is not valid for the object's state")
		}
	})})
	for _, test := range []struct{ name, class, want string }{
		{"any", "STANDARD", "false"},
		{"any", "GLACIER", "true"},
		{"any", "INTELLIGENT_TIERING", "false HEAD"},
		{"tier", "INTELLIGENT_TIERING", "true HEAD"},
		{"any", "NEARLINE", "false"},
		{"any", "Coldline", "false"},
		{"any", "ARCHIVE", "false GET bytes=0-0"},
		{"any", "COLD", "false GET bytes=0-0"},
		{"frozen", "Archive", "true GET bytes=0-0"},
	} {
		archived, err := objstore.IsArchived(t.Context(), objstore.Sub(s, "folder"), objstore.Object{Name: test.name, StorageClass: test.class})
		got := fmt.Sprint(archived)
		for len(requests) > 0 {
			got += " " + <-requests
		}
		if err != nil || got != test.want {
			t.Errorf("%+v: %s, %v", test, got, err)
		}
	}
}
