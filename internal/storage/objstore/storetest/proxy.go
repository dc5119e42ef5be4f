package storetest

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// A Profile says how a store differs from the plain API of S3.
type Profile struct {
	ChangesHeaders bool   // a front end changes or drops headers before the signature is checked
	Compresses     bool   // each response to a GET has the encoding gzip
	VirtualOnly    bool   // the bucket must be in the host name
	FoldersOnly    bool   // the prefix of a list must end with a slash
	Encryption     string // a policy demands this server-side encryption
	LacksCRC32C    bool   // a request with a CRC-32C is refused
	IgnoresCRC32C  bool   // a CRC-32C is repeated in the response, but not checked
	IgnoresMD5     bool
	OpaqueETags    bool  // an ETag is not the MD5 of the object
	MaxBodyBytes   int64 // 0: no limit
}

// Profiles has the stores that docs/how-to/connect-a-store.md names. The profiles of clouds follow
// their manuals and public reports.
var Profiles = map[string]Profile{
	"Amazon S3":                  {},
	"Amazon S3 with a policy":    {Encryption: "aws:kms", OpaqueETags: true},
	"Amazon S3 directory bucket": {FoldersOnly: true, OpaqueETags: true},
	"Google Cloud Storage":       {ChangesHeaders: true, IgnoresCRC32C: true},
	"Alibaba OSS":                {VirtualOnly: true, IgnoresCRC32C: true},
	"SeaweedFS":                  {IgnoresCRC32C: true},
	"rclone":                     {IgnoresCRC32C: true},
	"a store behind a CDN":       {ChangesHeaders: true, Compresses: true},
}

// Proxy behaves like the store of a profile, on loopback. It checks signatures, and keeps the objects
// in another S3 server that has the bucket and the keys of this package.
type Proxy struct {
	Endpoint string // URL with the host localhost, so that a bucket can be put in front of it

	Damages     atomic.Int32 // a bit changes in the bodies of so many further PUTs of names with .log
	Unavailable atomic.Int32 // number of further requests that get the status 503
	Rate        atomic.Int64 // bytes per second that all bodies share; 0: no limit
	Downloads   atomic.Int32 // counts the GETs of objects

	profile   Profile
	origin    string
	transport http.Transport

	linkMu   sync.Mutex
	linkFree time.Time // end of the last transfer that has reserved the link
}

// NewProxy serves until the end of a test. origin is the endpoint of the other server.
func NewProxy(t testing.TB, origin string, profile Profile) *Proxy {
	p := &Proxy{profile: profile, origin: origin}
	server := httptest.NewServer(p)
	p.Endpoint = strings.Replace(server.URL, "127.0.0.1", "localhost", 1)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		p.transport.CloseIdleConnections()
	})
	return p
}

// takeOne lowers a counter, and reports whether it was above zero.
func takeOne(counter *atomic.Int32) bool {
	for n := counter.Load(); n > 0; n = counter.Load() {
		if counter.CompareAndSwap(n, n-1) {
			return true
		}
	}
	return false
}

// transfer copies a body at the speed of the link.
func (p *Proxy) transfer(dst io.Writer, src io.Reader) error {
	const step = 16 << 10
	for {
		n, err := io.CopyN(dst, src, step)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if rate := p.Rate.Load(); rate > 0 {
			time.Sleep(p.reserveLink(time.Duration(n) * time.Second / time.Duration(rate)))
		}
	}
}

func (p *Proxy) reserveLink(d time.Duration) (wait time.Duration) {
	p.linkMu.Lock()
	defer p.linkMu.Unlock()
	wait = max(time.Until(p.linkFree), 0) + d
	p.linkFree = time.Now().Add(wait)
	return wait
}

func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body bytes.Buffer
	if p.transfer(&body, r.Body) != nil {
		return // the client has left
	}
	data := body.Bytes()
	if len(data) > 0 && strings.HasSuffix(r.URL.Path, ".log") && takeOne(&p.Damages) {
		data[len(data)/2] ^= 1
	}
	if p.profile.ChangesHeaders {
		r.Header.Set("Accept-Encoding", r.Header.Get("Accept-Encoding")+",gzip(gfe)")
		r.Header.Set("User-Agent", "front end")
		for _, name := range []string{"Amz-Sdk-Invocation-Id", "Amz-Sdk-Request", "Content-Type", "Content-Length"} {
			r.Header.Del(name)
		}
	}
	if status, code, message := p.refusal(r, data); status != 0 {
		WriteError(w, status, code, message)
	} else if err := p.forward(w, r, data); err != nil {
		WriteError(w, http.StatusBadGateway, "BadOrigin", err.Error())
	}
}

func isVirtual(r *http.Request) bool { return strings.HasPrefix(r.Host, Bucket+".") }

// refusal returns the error with which the store responds, or the status 0.
func (p *Proxy) refusal(r *http.Request, data []byte) (status int, code, message string) {
	prefix := r.URL.Query().Get("prefix")
	sentCRC, sentMD5 := r.Header.Get("X-Amz-Checksum-Crc32c"), r.Header.Get("Content-MD5")
	crc := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	switch {
	case takeOne(&p.Unavailable):
		return http.StatusServiceUnavailable, "SlowDown", "Please reduce your request rate."
	case p.profile.MaxBodyBytes > 0 && r.ContentLength > p.profile.MaxBodyBytes:
		return http.StatusRequestEntityTooLarge, "EntityTooLarge", "The body is too large."
	case p.profile.VirtualOnly && !isVirtual(r):
		return http.StatusForbidden, "SecondLevelDomainForbidden", "Please use virtual hosted style to access."
	case !hasValidSignature(r):
		return http.StatusForbidden, "SignatureDoesNotMatch", "The signature does not match."
	case p.profile.FoldersOnly && prefix != "" && !strings.HasSuffix(prefix, "/"):
		return http.StatusBadRequest, "InvalidRequest", "A prefix must end in a delimiter."
	case r.Method != http.MethodPut:
	case p.profile.Encryption != "" && r.Header.Get("X-Amz-Server-Side-Encryption") != p.profile.Encryption:
		return http.StatusForbidden, "AccessDenied", "Access Denied"
	case sentCRC != "" && p.profile.LacksCRC32C:
		return http.StatusNotImplemented, "NotImplemented", "A header is not implemented."
	case sentCRC != "" && !p.profile.IgnoresCRC32C && sentCRC != base64.StdEncoding.EncodeToString(crc),
		sentMD5 != "" && !p.profile.IgnoresMD5 && sentMD5 != encodedMD5(data):
		return http.StatusBadRequest, "BadDigest", "The checksum is wrong."
	}
	return 0, "", ""
}

func encodedMD5(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

func sign(r *http.Request, region string, at time.Time) error {
	keys := aws.Credentials{AccessKeyID: AccessKeyID, SecretAccessKey: SecretAccessKey}
	return v4.NewSigner().SignHTTP(r.Context(), keys, r, r.Header.Get("X-Amz-Content-Sha256"), "s3", region, at,
		func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
}

// hasValidSignature signs the request again, with the headers that its client has named. Like S3 it
// demands a signature for all headers X-Amz-*.
func hasValidSignature(r *http.Request) bool {
	authorization := r.Header.Get("Authorization")
	_, names, _ := strings.Cut(authorization, "SignedHeaders=")
	names, _, _ = strings.Cut(names, ",")
	scope := strings.Split(authorization, "/")
	at, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	if err != nil || len(scope) < 3 {
		return false
	}
	again := r.Clone(r.Context())
	maps.DeleteFunc(again.Header, func(name string, _ []string) bool {
		return !strings.HasPrefix(name, "X-Amz-") && !strings.Contains(";"+names+";", ";"+strings.ToLower(name)+";")
	})
	if again.Header.Get("Content-Length") == "" {
		again.ContentLength = 0
	}
	return sign(again, scope[2], at) == nil && again.Header.Get("Authorization") == authorization
}

// forward passes a request to the origin, with the checksum of the bytes as they have arrived.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, data []byte) error {
	target := p.origin + r.URL.RequestURI()
	if isVirtual(r) {
		target = p.origin + "/" + Bucket + r.URL.RequestURI()
	}
	request, err := http.NewRequestWithContext(r.Context(), r.Method, target, bytes.NewReader(data))
	if err != nil {
		return err
	}
	request.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	if r.Method == http.MethodPut {
		request.Header.Set("Content-MD5", encodedMD5(data))
	} else if r.Method == http.MethodGet && !r.URL.Query().Has("list-type") {
		p.Downloads.Add(1)
	}
	if err := sign(request, "us-east-1", time.Now()); err != nil {
		return err
	}
	response, err := p.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	maps.Copy(w.Header(), response.Header)
	if r.Method == http.MethodPut && response.StatusCode == http.StatusOK {
		w.Header()["X-Amz-Checksum-Crc32c"] = r.Header["X-Amz-Checksum-Crc32c"]
		w.Header().Set("ETag", p.etagOf(r, data))
	}
	if p.profile.Compresses && r.Method == http.MethodGet {
		content = compress(content)
		w.Header().Set("Content-Encoding", "gzip")
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	w.WriteHeader(response.StatusCode)
	_ = p.transfer(w, bytes.NewReader(content)) // the client may have left
	return nil
}

// etagOf believes the MD5 of the client, if the request has one.
func (p *Proxy) etagOf(r *http.Request, data []byte) string {
	if p.profile.OpaqueETags {
		return `"0123456789abcdef0123456789abcdef"`
	}
	sum, _ := base64.StdEncoding.DecodeString(cmp.Or(r.Header.Get("Content-MD5"), encodedMD5(data))) // an ETag may be any text
	return fmt.Sprintf(`"%x"`, sum)
}

func compress(content []byte) []byte {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.HuffmanOnly) // the level is valid
	_, _ = w.Write(content)                                // a buffer does not fail
	_ = w.Close()                                          // a buffer does not fail
	return packed.Bytes()
}
