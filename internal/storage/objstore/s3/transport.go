package s3

import (
	"compress/gzip"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/millrace/millrace/internal/storage/objstore"
)

const (
	idleConnections = 32
	// maxDocumentBytes limits a response that the SDK reads into memory. A page of a list has about 1 MB.
	maxDocumentBytes = 16 << 20
)

// httpClient follows no redirects, reports the progress of bodies, and limits the responses that are
// not objects.
type httpClient struct {
	transport *http.Transport
	drain     objstore.Drain
}

func newHTTPClient(cfg aws.Config) *httpClient {
	transport := awshttp.NewBuildableClient().GetTransport()
	if c, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok { // it has the certificates of AWS_CA_BUNDLE
		transport = c.GetTransport()
	}
	transport.MaxIdleConnsPerHost = idleConnections
	transport.DisableCompression = true
	transport.DialContext = dial
	// With HTTP/2 all requests would share one connection, and a retry would meet the one that hangs.
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP1(true)
	transport.TLSClientConfig.NextProtos = nil
	return &httpClient{transport: transport}
}

// dial opens a connection. Names below localhost mean loopback (RFC 6761), which Go's resolver does
// not know. Such a name arises from a local server with the bucket in its host name.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	if host, port, err := net.SplitHostPort(address); err == nil && strings.HasSuffix(host, ".localhost") {
		address = net.JoinHostPort("localhost", port)
	}
	dialer := net.Dialer{Timeout: awshttp.DefaultDialConnectTimeout, KeepAlive: awshttp.DefaultDialKeepAliveTimeout, Control: limitUnsent}
	return dialer.DialContext(ctx, network, address)
}

// body is a body of HTTP whose reader was replaced.
type body struct {
	io.Reader
	io.Closer
}

// progressReader calls moved after each read with bytes.
type progressReader struct {
	source io.Reader
	moved  func(bytes int)
}

func (p progressReader) Read(buf []byte) (int, error) {
	n, err := p.source.Read(buf)
	if n > 0 {
		p.moved(n)
	}
	return n, err
}

func (c *httpClient) Do(r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	var endDrain atomic.Pointer[func()] // the transport reads the body on another goroutine
	if unsent := r.ContentLength; unsent > 0 {
		r.Body = body{progressReader{r.Body, func(bytes int) {
			unsent -= int64(bytes)
			if unsent > 0 {
				objstore.Moved(ctx)
			} else {
				endDrain.Store(new(c.drain.Begin(ctx, r.ContentLength)))
			}
		}}, r.Body}
	}
	response, err := c.transport.RoundTrip(r)
	if end := endDrain.Load(); end != nil {
		(*end)()
	}
	if err != nil {
		return nil, err
	}
	objstore.Moved(ctx)
	var content io.Reader = progressReader{response.Body, func(int) { objstore.Moved(ctx) }}
	// A front end that has changed Accept-Encoding may pass on a compressed response.
	if strings.EqualFold(response.Header.Get("Content-Encoding"), "gzip") && response.ContentLength != 0 {
		if content, err = gzip.NewReader(content); err != nil {
			_ = response.Body.Close() // the request has failed anyway
			return nil, err
		}
		response.ContentLength = -1
		response.Header.Del("Content-Length")
	}
	if response.StatusCode != http.StatusOK || r.Method != http.MethodGet || r.URL.Query().Has("list-type") {
		content = io.LimitReader(content, maxDocumentBytes)
	}
	response.Body = body{content, response.Body}
	return response, nil
}

// leanSigner signs only what S3 demands: Host, Content-MD5 and the headers X-Amz-*. Proxies change or
// drop other headers. It also removes the SDK's parameter x-id, which not every server accepts.
type leanSigner struct{ sdk.HTTPSignerV4 }

func (s leanSigner) SignHTTP(ctx context.Context, keys aws.Credentials, r *http.Request, payloadHash, service, region string, at time.Time,
	options ...func(*v4.SignerOptions)) error {
	query := r.URL.Query()
	query.Del("x-id")
	r.URL.RawQuery = query.Encode()
	r.Header.Del("Content-Type") // S3 demands its signature if it is present
	unsigned := http.Header{}
	for name, values := range r.Header {
		if lower := strings.ToLower(name); lower != "content-md5" && !strings.HasPrefix(lower, "x-amz-") {
			unsigned[name] = values
			delete(r.Header, name)
		}
	}
	length := r.ContentLength
	r.ContentLength = 0
	err := s.HTTPSignerV4.SignHTTP(ctx, keys, r, payloadHash, service, region, at, options...)
	r.ContentLength = length
	for name, values := range unsigned {
		if name != "Authorization" {
			r.Header[name] = values
		}
	}
	return err
}
