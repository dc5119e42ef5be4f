package storetest

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/storage/objstore"
)

// The only bucket of a Server, and its keys.
const (
	Bucket          = "test-bucket"
	AccessKeyID     = "testkeyid"
	SecretAccessKey = "testsecret"
)

// Env returns the variables with which a process uses these keys, and none of the user's AWS
// settings.
func Env() []string {
	env := []string{"AWS_ACCESS_KEY_ID=" + AccessKeyID, "AWS_SECRET_ACCESS_KEY=" + SecretAccessKey, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull}
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") && !slices.ContainsFunc(env, func(set string) bool { return strings.HasPrefix(set, name+"=") }) {
			env = append(env, name+"=")
		}
	}
	return env
}

// SetEnv gives the variables of Env to this process until the end of a test.
func SetEnv(t testing.TB) {
	for _, variable := range Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// Server is an S3 server on loopback. It checks the access key id and the checksums, but no
// signature. A failure of Faulty becomes the status 503.
type Server struct {
	*Faulty         // the objects of the bucket
	Endpoint string // such as http://127.0.0.1:40123
	PageSize int    // entries in a page of a list; set it before the first request

	buffers sync.Pool
}

// NewServer serves a store as Bucket until the end of a test. A nil store means NewMemory.
func NewServer(t testing.TB, objects objstore.Store) *Server {
	if objects == nil {
		objects = NewMemory()
	}
	s := &Server{Faulty: NewFaulty(objects), PageSize: 1000, buffers: sync.Pool{New: func() any { return new([]byte) }}}
	server := httptest.NewServer(s)
	s.Endpoint = server.URL
	t.Cleanup(func() {
		server.CloseClientConnections()
		s.Release()
		server.Close()
	})
	return s
}

// URL returns the URL of a prefix in the bucket.
func (s *Server) URL(prefix string) string { return "s3://" + Bucket + "/" + prefix }

// Env returns the variables with which a process reaches this server.
func (s *Server) Env() []string { return append(Env(), "AWS_ENDPOINT_URL="+s.Endpoint) }

// WriteError sends an error document of S3.
func WriteError(w http.ResponseWriter, status int, code, message string) {
	writeXML(w, status, struct {
		XMLName       xml.Name `xml:"Error"`
		Code, Message string
	}{Code: code, Message: message})
}

func writeXML(w http.ResponseWriter, status int, document any) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_ = xml.NewEncoder(w).Encode(document) // the client may have left
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)
	var err error
	switch {
	case !strings.Contains(r.Header.Get("Authorization"), "Credential="+AccessKeyID+"/"):
		WriteError(w, http.StatusForbidden, "InvalidAccessKeyId", "The access key id does not exist.")
	case bucket != Bucket:
		WriteError(w, http.StatusNotFound, "NoSuchBucket", "The bucket does not exist.")
	case r.Method == http.MethodGet && key == "" && r.URL.Query().Get("list-type") == "2":
		err = s.list(w, r)
	case r.Method == http.MethodGet:
		if *buf, err = s.Get(r.Context(), key, (*buf)[:0], math.MaxInt); err == nil {
			w.Header().Set("ETag", `"0"`)
			w.Header().Set("Content-Length", strconv.Itoa(len(*buf)))
			_, _ = w.Write(*buf) // the client may have left
		}
	case r.Method == http.MethodPut && r.ContentLength >= 0 && r.Header.Get("Content-Encoding") == "":
		*buf = slices.Grow((*buf)[:0], int(r.ContentLength))[:r.ContentLength]
		err = s.put(w, r, key, *buf)
	case r.Method == http.MethodDelete:
		if err = s.Delete(r.Context(), key); err == nil {
			w.WriteHeader(http.StatusNoContent)
		}
	default:
		WriteError(w, http.StatusNotImplemented, "NotImplemented", "The server lacks this request.")
	}
	if errors.Is(err, objstore.ErrNotFound) {
		WriteError(w, http.StatusNotFound, "NoSuchKey", "The key does not exist.")
	} else if err != nil {
		WriteError(w, http.StatusServiceUnavailable, "SlowDown", err.Error())
	}
}

func (s *Server) put(w http.ResponseWriter, r *http.Request, key string, data []byte) error {
	if _, err := io.ReadFull(r.Body, data); err != nil {
		return err
	}
	sent, sum := r.Header.Get("Content-MD5"), []byte(nil)
	if sent != "" {
		digest := md5.Sum(data)
		sum = digest[:]
	} else {
		sent, sum = r.Header.Get("X-Amz-Checksum-Crc32c"), binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	}
	if decoded, _ := base64.StdEncoding.DecodeString(sent); !bytes.Equal(decoded, sum) {
		WriteError(w, http.StatusBadRequest, "BadDigest", "The checksum is missing or wrong.")
		return nil
	}
	w.Header().Set("ETag", `"0"`)
	return s.Put(r.Context(), key, data)
}

func (s *Server) list(w http.ResponseWriter, r *http.Request) error {
	type entry struct {
		Key          string `xml:",omitempty"`
		Prefix       string `xml:",omitempty"`
		Size         int64
		LastModified time.Time
	}
	name := func(e entry) string { return cmp.Or(e.Key, e.Prefix) }
	query := r.URL.Query()
	prefix, after := query.Get("prefix"), query.Get("continuation-token")
	var entries []entry
	err := s.List(r.Context(), prefix, func(o objstore.Object) error {
		e := entry{Key: o.Name, Size: o.Size, LastModified: o.Modified.UTC().Truncate(time.Millisecond)}
		if folder, _, ok := strings.Cut(o.Name[len(prefix):], "/"); ok && query.Get("delimiter") == "/" {
			e = entry{Prefix: prefix + folder + "/"}
		}
		if name(e) > after {
			entries = append(entries, e)
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(name(a), name(b)) })
	entries = slices.Compact(entries)
	size := s.PageSize
	if asked, _ := strconv.Atoi(query.Get("max-keys")); asked > 0 { // most requests lack it
		size = min(size, asked)
	}
	page := struct {
		XMLName                  xml.Name `xml:"ListBucketResult"`
		Name                     string
		IsTruncated              bool
		NextContinuationToken    string `xml:",omitempty"`
		Contents, CommonPrefixes []entry
	}{Name: Bucket, IsTruncated: len(entries) > size}
	if page.IsTruncated {
		entries = entries[:size]
		page.NextContinuationToken = name(entries[size-1])
	}
	for _, e := range entries {
		if e.Key != "" {
			page.Contents = append(page.Contents, e)
		} else {
			page.CommonPrefixes = append(page.CommonPrefixes, e)
		}
	}
	writeXML(w, http.StatusOK, page)
	return nil
}
