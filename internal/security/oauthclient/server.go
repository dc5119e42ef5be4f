package oauthclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	neturl "net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/security/certs"
)

const (
	// DefaultTimeout limits one request to a provider.
	DefaultTimeout  = 10 * time.Second
	maxDocumentSize = 1 << 20 // bytes
)

// Server is a URL of a provider, or of a file that stands in for it.
type Server struct {
	URL string // begins with https:, http: or file:
	// TLS has the settings ssl.* for the connection: the truststore, and the keystore of this client.
	TLS     map[string]string
	Timeout time.Duration // limit of one request; 0: DefaultTimeout
	// NoRedirects keeps all requests at the URL, which matters if only that URL was allowed.
	NoRedirects bool
}

// Get returns the content of the file, or the response of the provider.
func (s *Server) Get(ctx context.Context) ([]byte, error) {
	if path, ok := filePath(s.URL); ok {
		return readFile(path)
	}
	return s.read(ctx, func(ctx context.Context) (*http.Request, error) {
		return http.NewRequestWithContext(ctx, http.MethodGet, s.URL, nil)
	})
}

// PlainURL returns a URL without a user, a password and parameters.
func PlainURL(url string) string {
	url, _, _ = strings.Cut(url, "?")
	scheme, rest, ok := strings.Cut(url, "://")
	if !ok { // file:/path
		return url
	}
	if _, address, ok := strings.CutLast(rest, "@"); ok {
		rest = address
	}
	return scheme + "://" + rest
}

func filePath(url string) (path string, ok bool) {
	path, ok = strings.CutPrefix(url, "file:")
	if strings.HasPrefix(path, "//") {
		path = strings.TrimPrefix(path[2:], "localhost")
	}
	return path, ok
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readLimited(f)
}

// read returns the response of the provider to a request.
func (s *Server) read(ctx context.Context, newRequest func(context.Context) (*http.Request, error)) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.Timeout, DefaultTimeout))
	defer cancel()
	request, err := newRequest(ctx)
	if err != nil {
		return nil, errors.New("the URL is not valid")
	}
	client, err := s.client(request.URL)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if on, ok := errors.AsType[*neturl.Error](err); ok {
		err = on.Err // without the URL, whose parameters may be secret
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := readLimited(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, &statusError{code: response.StatusCode, reason: standardReason(body)}
	}
	return body, err
}

func (s *Server) client(url *neturl.URL) (*http.Client, error) {
	client := &http.Client{}
	if s.NoRedirects {
		client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	if len(s.TLS) == 0 || url.Scheme != "https" {
		return client, nil
	}
	out, err := certs.ReadOutgoing(func(key string) string {
		if value, set := s.TLS[key]; set || key != "ssl.endpoint.identification.algorithm" {
			return value
		}
		return "https"
	})
	if err != nil {
		return nil, fmt.Errorf("sasl.jaas.config: %w", err)
	}
	client.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: out.To(url.Hostname()), DisableKeepAlives: true}
	return client, nil
}

// statusError is a response of a provider other than 200. It lacks the provider's own words, which
// may quote a secret.
type statusError struct {
	code   int
	reason string // see standardReason
}

func (e *statusError) Error() string {
	text := fmt.Sprintf("the server responded with %d %s", e.code, http.StatusText(e.code))
	if e.reason != "" {
		text += " (" + e.reason + ")"
	}
	return text
}

// standardReason returns the error code of a response if RFC 6749 defines it in section 5.2, or "".
func standardReason(body []byte) string {
	var response struct{ Error string }
	codes := []string{"invalid_request", "invalid_client", "invalid_grant", "unauthorized_client", "unsupported_grant_type", "invalid_scope"}
	if json.Unmarshal(body, &response) != nil || !slices.Contains(codes, response.Error) {
		return ""
	}
	return response.Error
}

func readLimited(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxDocumentSize+1))
	if err == nil && len(b) > maxDocumentSize {
		err = fmt.Errorf("the content has more than %d bytes", maxDocumentSize)
	}
	return []byte(textfile.Decode(string(b))), err
}
