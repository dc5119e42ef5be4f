package s3_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/s3"
	"github.com/millrace/millrace/internal/storage/objstore/storetest"
	"github.com/millrace/millrace/internal/testing/effort"
)

func TestContractOfEachStore(t *testing.T) {
	storetest.SetEnv(t)
	for name, profile := range storetest.Profiles {
		t.Run(name, func(t *testing.T) {
			proxy := storetest.NewProxy(t, storetest.NewServer(t, nil).Endpoint, profile)
			storetest.Contract(t, open(t, s3.Options{Endpoint: proxy.Endpoint, Encryption: profile.Encryption}))
		})
	}
}

func TestRefusalsNameTheirSetting(t *testing.T) {
	storetest.SetEnv(t)
	origin := storetest.NewServer(t, nil).Endpoint
	put := func(profile storetest.Profile, host string, o s3.Options) error {
		o.Endpoint = strings.Replace(storetest.NewProxy(t, origin, profile).Endpoint, "localhost", host, 1)
		return open(t, o).Put(t.Context(), "x", []byte("x"))
	}
	virtual := storetest.Profile{VirtualOnly: true}
	wantError(t, put(virtual, "localhost", s3.Options{Addressing: "path"}), "needs the bucket in the host name", "addressing to virtual")
	wantError(t, put(virtual, "127.0.0.1", s3.Options{}), "needs the bucket in the host name", "use the name of the server")
	wantError(t, put(storetest.Profile{Encryption: "AES256"}, "localhost", s3.Options{}), "millrace.bucket.encryption")
	wantError(t, put(storetest.Profile{LacksCRC32C: true}, "localhost", s3.Options{CRC32C: true}), "NotImplemented", "set it to md5")
	if err := put(virtual, "localhost", s3.Options{Addressing: "virtual"}); err != nil {
		t.Error(err)
	}
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	wantError(t, put(storetest.Profile{}, "localhost", s3.Options{}), "secret access key is wrong")
}

func TestTheKeyOfKMSIsSent(t *testing.T) {
	storetest.SetEnv(t)
	server := storetest.NewServer(t, nil)
	s := open(t, s3.Options{Encryption: "aws:kms=alias/a=b", Endpoint: serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Server-Side-Encryption") != "aws:kms" || r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id") != "alias/a=b" {
			t.Errorf("a PUT has the headers %v", r.Header)
		}
		server.ServeHTTP(w, r)
	})})
	if err := s.Put(t.Context(), "x", nil); err != nil {
		t.Error(err)
	}
}

// The SDK asks a directory bucket for the keys of a session first, and always uses a virtual host.
func TestADirectoryBucketGetsItsSession(t *testing.T) {
	storetest.SetEnv(t)
	const name = "name--use1-az4--x-s3"
	server := storetest.NewServer(t, nil)
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.HasPrefix(r.Host, name+"."):
			t.Errorf("a request goes to %s%s", r.Host, r.URL)
		case r.URL.Query().Has("session"):
			fmt.Fprintf(w, `<CreateSessionResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
				<SessionToken>token</SessionToken><Expiration>2199-01-01T00:00:00Z</Expiration></Credentials></CreateSessionResult>`, storetest.AccessKeyID)
		case r.Header.Get("X-Amz-S3session-Token") != "token":
			t.Errorf("a request has the headers %v", r.Header)
		default:
			r.URL.Path = "/" + storetest.Bucket + r.URL.Path
			server.ServeHTTP(w, r)
		}
	})
	s := open(t, s3.Options{Bucket: name, Endpoint: strings.Replace(endpoint, "127.0.0.1", "localhost", 1)})
	if err := s.Put(t.Context(), "x", []byte("x")); err != nil {
		t.Error(err)
	}
}

func TestListsSelectAmongFolders(t *testing.T) {
	storetest.SetEnv(t)
	server := storetest.NewServer(t, nil)
	server.PageSize = 7
	names := []string{"p/1", "p/12", "p/2", "q"}
	for i := range 40 {
		names = append(names, fmt.Sprintf("p/%03d-x/part", 100+i))
	}
	for _, name := range names {
		if err := server.Put(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
	}
	s := open(t, s3.Options{Endpoint: storetest.NewProxy(t, server.Endpoint, storetest.Profile{FoldersOnly: true}).Endpoint})
	for _, prefix := range []string{"p", "p/1", "p/12", "p/123", "p/123-x/pa", "p/3", "q", "r/s"} {
		var got []string
		err := s.List(t.Context(), prefix, func(o objstore.Object) error {
			got = append(got, o.Name)
			return nil
		})
		want := slices.DeleteFunc(slices.Sorted(slices.Values(names)), func(name string) bool { return !strings.HasPrefix(name, prefix) })
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s gives %v, %v; want %v", prefix, got, err, want)
		}
	}
}

func TestAnUploadIsProven(t *testing.T) {
	storetest.SetEnv(t)
	type profile = storetest.Profile
	for _, c := range []struct {
		profile   profile
		options   s3.Options
		downloads bool // the only proof is a download
	}{
		{profile: profile{OpaqueETags: true}},
		{profile: profile{IgnoresCRC32C: true, OpaqueETags: true}},
		{profile: profile{LacksCRC32C: true}},
		{profile: profile{IgnoresCRC32C: true}, options: s3.Options{CRC32C: true}},
		{profile: profile{IgnoresCRC32C: true, IgnoresMD5: true}},
		{profile: profile{IgnoresMD5: true}, options: s3.Options{MD5: true}, downloads: true},
		{profile: profile{IgnoresCRC32C: true, IgnoresMD5: true, OpaqueETags: true}, downloads: true},
	} {
		server := storetest.NewServer(t, nil)
		proxy := storetest.NewProxy(t, server.Endpoint, c.profile)
		c.options.Endpoint = proxy.Endpoint
		s := open(t, c.options)
		// The first large object comes before the test of the checksums, and the last one after it.
		for i, size := range []int{100_000, 100, 100_000} {
			name, data := fmt.Sprint(i, ".log"), bytes.Repeat([]byte{'x'}, size)
			proxy.Damages.Store(100)
			if err := s.Put(t.Context(), name, data); !errors.Is(err, s3.ErrChecksum) || !objstore.Temporary(err) {
				t.Errorf("%+v: a changed bit in %d bytes gives %v", c, size, err)
			}
			proxy.Damages.Store(0)
			proxy.Downloads.Store(0)
			err := s.Put(t.Context(), name, data)
			if got, _ := server.Get(t.Context(), name, nil, size); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%+v: the second attempt gives %v", c, err)
			}
		}
		if n := proxy.Downloads.Load(); (n > 0) != c.downloads {
			t.Errorf("%+v: an upload needs %d downloads", c, n)
		}
	}
}

// Four transfers share a link, and each takes longer than the patience of its request.
func TestSlowTransfersGoOn(t *testing.T) {
	effort.OnlyFull(t, "moves 16 MiB at 5 Mbit/s")
	storetest.SetEnv(t)
	const patience = 3 * time.Second
	proxy := storetest.NewProxy(t, storetest.NewServer(t, nil).Endpoint, storetest.Profile{})
	proxy.Rate.Store(625_000)
	s := open(t, s3.Options{Endpoint: proxy.Endpoint})
	data := make([]byte, 2<<20)
	var transfers sync.WaitGroup
	for i := range 4 {
		transfers.Go(func() {
			err := objstore.Watch(t.Context(), s, patience, func(ctx context.Context) error {
				if err := s.Put(ctx, fmt.Sprint(i), data); err != nil {
					return err
				}
				_, err := s.Get(ctx, fmt.Sprint(i), nil, len(data))
				return err
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	transfers.Wait()
}

func TestTransfersThatStandStillEnd(t *testing.T) {
	storetest.SetEnv(t)
	s := open(t, s3.Options{Endpoint: serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			w.Header().Set("Content-Length", "100")
			fmt.Fprint(w, "0123456789")
			w.(http.Flusher).Flush()
		}
		<-t.Context().Done()
	})})
	for what, request := range map[string]func(context.Context) error{
		"write": func(ctx context.Context) error { return s.Put(ctx, "x", make([]byte, 16<<20)) },
		"read": func(ctx context.Context) error {
			_, err := s.Get(ctx, "x", nil, 100)
			return err
		},
	} {
		err := objstore.Watch(t.Context(), s, 100*time.Millisecond, request)
		wantError(t, err, what+" s3://test-bucket/x", "has not responded within 100ms")
		if !objstore.Temporary(err) {
			t.Errorf("%v is not temporary", err)
		}
	}
}
