package login

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	neturl "net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/certs"
	"github.com/millrace/millrace/internal/security/sasl"
)

// providers has the keys of all OAuth providers that the listeners use.
type providers struct {
	log     *slog.Logger
	ctx     context.Context // ends with close
	stop    context.CancelFunc
	fetches sync.WaitGroup

	mu   sync.Mutex
	keys map[string]*tokenKeys // keys by URL and the other settings of the provider
}

func newProviders(log *slog.Logger) *providers {
	p := &providers{log: log, keys: map[string]*tokenKeys{}}
	p.ctx, p.stop = context.WithCancel(context.Background())
	return p
}

// keysOf returns the keys of an OAuth provider. Listeners with the same provider share them.
func (p *providers) keysOf(set *config.SASL) *tokenKeys {
	p.mu.Lock()
	defer p.mu.Unlock()
	provider := fmt.Sprintf("%q %d %q", set.KeysURL, set.KeysRefresh, set.KeysTLS)
	k := p.keys[provider]
	if k == nil {
		k = &tokenKeys{url: set.KeysURL, refresh: set.KeysRefresh, tls: set.KeysTLS, log: p.log, ctx: p.ctx, fetches: &p.fetches}
		p.keys[provider] = k
		k.current(time.Now())
	}
	return k
}

// refresh asks for the keys that are due.
func (p *providers) refresh(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range p.keys {
		k.current(now)
	}
}

// close cancels the requests and waits for them.
func (p *providers) close() {
	p.stop()
	p.fetches.Wait()
}

// tokenKeys has the public keys of an OAuth provider, which sign the tokens of OAUTHBEARER. They
// come from a file or from the provider over HTTP.
//
// A broker starts without the keys, for example after a power cut that also stopped the provider.
// Until the keys arrive, authentication with a token fails. Each token and Listeners.Tick may start
// a request for new keys. One request is in flight at a time.
type tokenKeys struct {
	url     string
	refresh time.Duration
	tls     map[string]string // settings ssl.* for the connection to the provider
	log     *slog.Logger
	ctx     context.Context // ends with the node
	fetches *sync.WaitGroup

	mu       sync.Mutex
	keys     *sasl.Keys
	fetched  time.Time // last success
	tried    time.Time // last attempt
	fetching bool
	failing  bool // the last attempt failed, which has been logged
}

const (
	keysRetry   = 10 * time.Second // pause after a failed request
	keysUnknown = time.Minute      // pause between requests because of tokens with an unknown key
	keysOfFile  = time.Second      // pause between two reads of a file, and the shortest of all
	keysWait    = 10 * time.Second
	maxKeysSize = 1 << 20 // bytes
)

// current returns the keys, or nil. It asks for newer ones if they are due.
func (k *tokenKeys) current(now time.Time) *sasl.Keys {
	k.mu.Lock()
	defer k.mu.Unlock()
	refresh := k.refresh
	if strings.HasPrefix(k.url, "file:") {
		refresh = min(refresh, keysOfFile)
	}
	if k.keys.Empty() || now.Sub(k.fetched) >= refresh {
		k.askLocked(now, min(keysRetry, max(refresh, keysOfFile)))
	}
	return k.keys
}

// unknown is called after a token with an unknown key. The provider may have changed its keys.
func (k *tokenKeys) unknown(now time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.askLocked(now, keysUnknown)
}

func (k *tokenKeys) askLocked(now time.Time, pause time.Duration) {
	if k.fetching || (!k.tried.IsZero() && now.Sub(k.tried) < pause) {
		return
	}
	k.fetching, k.tried = true, now
	k.fetches.Go(k.fetch)
}

func (k *tokenKeys) fetch() {
	b, err := readKeys(k.ctx, k.url, k.tls)
	var keys *sasl.Keys
	if err == nil {
		keys, err = sasl.ParseKeys(b)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.fetching = false
	if err != nil && k.ctx.Err() != nil {
		return
	}
	if err != nil {
		if !k.failing {
			k.log.Error("the keys for tokens cannot be read from sasl.oauthbearer.jwks.endpoint.url; logins with OAUTHBEARER fail, or use the earlier keys",
				"url", plainURL(k.url), "err", err)
		}
		k.failing = true
		return
	}
	switch {
	case keys.Empty() && (k.keys == nil || !k.keys.Empty()):
		k.log.Warn("the key set has no public key for signatures, so all logins with OAUTHBEARER fail", "url", plainURL(k.url))
	case !keys.Empty() && (k.failing || k.keys.Empty()):
		k.log.Info("the keys for tokens have been read", "url", plainURL(k.url))
	}
	k.keys = keys
	k.fetched = time.Now()
	k.failing = false
}

// plainURL returns a URL without a user, a password and parameters.
func plainURL(url string) string {
	url, _, _ = strings.Cut(url, "?")
	scheme, rest, ok := strings.Cut(url, "://")
	if !ok { // file:/path
		return url
	}
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		rest = rest[at+1:]
	}
	return scheme + "://" + rest
}

// clientFor returns the client for a provider. With settings for TLS it trusts their truststore,
// and shows the certificate of their keystore.
func clientFor(provider *neturl.URL, settings map[string]string) (*http.Client, error) {
	if len(settings) == 0 || provider.Scheme != "https" {
		return http.DefaultClient, nil
	}
	out, err := certs.ReadOutgoing(func(key string) string {
		if value, set := settings[key]; set || key != "ssl.endpoint.identification.algorithm" {
			return value
		}
		return "https"
	})
	if err != nil {
		return nil, fmt.Errorf("sasl.jaas.config: %w", err)
	}
	return &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: out.To(provider.Hostname()), DisableKeepAlives: true}},
		nil
}

func readKeys(ctx context.Context, url string, tls map[string]string) ([]byte, error) {
	return readURL(ctx, url, tls, func(ctx context.Context) (*http.Request, error) {
		return http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	})
}

// readURL returns the content of a file, or the response of a provider to the request for the URL.
func readURL(ctx context.Context, url string, tls map[string]string, newRequest func(context.Context) (*http.Request, error)) ([]byte, error) {
	if path, ok := strings.CutPrefix(url, "file:"); ok {
		if strings.HasPrefix(path, "//") {
			path = strings.TrimPrefix(path[2:], "localhost")
		}
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return readLimited(f)
	}
	ctx, cancel := context.WithTimeout(ctx, keysWait)
	defer cancel()
	request, err := newRequest(ctx)
	if err != nil {
		return nil, errors.New("the URL is not valid")
	}
	client, err := clientFor(request.URL, tls)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if on := (*neturl.Error)(nil); errors.As(err, &on) {
		err = on.Err // without the URL, whose parameters may be secret
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, &statusError{code: response.StatusCode, status: response.Status}
	}
	return readLimited(response.Body)
}

// statusError is a response of a provider other than 200. It lacks the body, which may quote a
// secret.
type statusError struct {
	code   int
	status string
}

func (e *statusError) Error() string { return "the server responded with " + e.status }

func readLimited(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxKeysSize+1))
	if err == nil && len(b) > maxKeysSize {
		err = fmt.Errorf("the content has more than %d bytes", maxKeysSize)
	}
	return []byte(textfile.Decode(string(b))), err
}
