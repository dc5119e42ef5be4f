// Package schemareg is the client of a schema registry with Confluent's API. It reads and changes
// subjects, and converts records between their bytes and JSON. The commands and the console share
// it. Its errors are of the type client.Error, except for that of a cancelled context.
package schemareg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
)

// largestResponse limits the body of a response, in bytes.
const largestResponse = 16 << 20

// Options say how a Client reaches its registry.
type Options struct {
	Name string   // name of the registry in messages; by default its URLs
	URLs []string // URLs of one registry, without a login; the next one is tried after a network error
	// Transport sends the requests, and adds the login.
	Transport http.RoundTripper
	Timeout   time.Duration // the longest time of one call, with its retries
}

// Client calls one registry. It is safe for concurrent use.
type Client struct {
	api     *sr.Client
	name    string // name of the registry in messages
	timeout time.Duration
	cache   cache
}

// New returns a client. It sends no request.
func New(o Options) (*Client, error) {
	api, err := sr.NewClient(sr.URLs(o.URLs...), sr.UserAgent("millrace"), sr.HTTPClient(&http.Client{
		Transport: limitedTransport{o.Transport},
		// A redirect would lead to an address that the user has not named.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}))
	return &Client{api: api, name: cmp.Or(o.Name, strings.Join(o.URLs, ",")), timeout: o.Timeout}, err
}

// limitedTransport asks for responses with all fields, and limits their size.
type limitedTransport struct{ next http.RoundTripper }

func (t limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Confluent-Accept-Unknown-Properties", "true")
	response, err := t.next.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, largestResponse)
	}
	return response, err
}

// Codes of the registry's errors.
const (
	codeNoSubject      = 40401
	codeNoVersion      = 40402
	codeNoSchema       = 40403
	codeSubjectDeleted = 40404
	codeVersionDeleted = 40406
	codeInvalid        = 42201
	codeNotForwarded   = 50003
	codeNoLeader       = 50004
)

// CodeInvalidSchema is the code of the client.Error for a schema that cannot be parsed.
const CodeInvalidSchema = "invalid_schema"

// codeOf returns the code of an error response, or 0.
func codeOf(err error) int {
	if response, ok := errors.AsType[*sr.ResponseError](err); ok {
		return response.ErrorCode
	}
	return 0
}

// call sends a request, and repeats it while the registry has no leader. about names the subject or
// the schema in errors.
func call[T any](ctx context.Context, c *Client, about string, request func(context.Context) (T, error)) (T, error) {
	limited, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	pause := clock.Backoff{First: 10 * time.Millisecond, Longest: 500 * time.Millisecond}
	for {
		result, err := request(limited)
		if err == nil {
			return result, nil
		}
		if code := codeOf(err); (code == codeNotForwarded || code == codeNoLeader) && pause.Sleep(limited) == nil {
			continue
		}
		if ctx.Err() != nil {
			return result, ctx.Err()
		}
		return result, c.explain(about, err)
	}
}

// explain finds the cause of a failed request.
func (c *Client) explain(about string, err error) *client.Error {
	if response, ok := errors.AsType[*sr.ResponseError](err); ok {
		return c.explainResponse(about, response)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return client.NewError(client.Timeout, "timeout", "no response from the registry %s for %s", c.name, c.timeout)
	}
	reason := "the response is not that of a schema registry"
	if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		reason = client.DialReason(dial)
	} else if failed, ok := errors.AsType[*url.Error](err); ok {
		reason = failed.Err.Error()
	} else if errors.As(err, new(*http.MaxBytesError)) {
		reason = fmt.Sprintf("a response has more than %d MiB, which is the limit", largestResponse>>20)
	} else if errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, new(*net.OpError)) {
		reason = "the connection was closed during a response"
	} else if errors.Unwrap(err) == nil { // the library has refused to send the request
		return client.NewError(client.Other, "usage", "%s: %v", about, err)
	}
	return client.NewError(client.RegistryDown, "registry_unreachable", "the registry %s cannot be used: %s", c.name, reason)
}

// longestMessage limits the text that an error takes from a response, in bytes.
const longestMessage = 4 << 10

func (c *Client) explainResponse(about string, r *sr.ResponseError) *client.Error {
	said := fmt.Sprintf("%d %s", r.StatusCode, http.StatusText(r.StatusCode))
	if r.ErrorCode != 0 && r.Message != "" {
		if said = r.Message; len(said) > longestMessage {
			said = strings.ToValidUTF8(said[:longestMessage], "") + "…"
		}
	}
	switch {
	case r.StatusCode == http.StatusUnauthorized:
		return client.NewError(client.RegistryLogin, "login_refused", "the registry %s needs a valid login: %s", c.name, said)
	case r.StatusCode == http.StatusForbidden:
		return client.NewError(client.NotAuthorized, "not_authorized", "%s: %s", about, said)
	case r.ErrorCode == codeNoSubject:
		return client.NewError(client.UnknownSubject, "unknown_subject", "%s was not found: the subject does not exist", about)
	case r.ErrorCode == codeNoVersion:
		return client.NewError(client.UnknownSchema, "unknown_version", "%s does not exist", about)
	case r.ErrorCode == codeNoSchema:
		return client.NewError(client.UnknownSchema, "unknown_schema", "%s is not in the registry", about)
	case r.ErrorCode == codeSubjectDeleted, r.ErrorCode == codeVersionDeleted:
		return client.NewError(client.UnknownSchema, "already_deleted", "%s is already deleted", about)
	case r.StatusCode == http.StatusConflict:
		return client.NewError(client.Other, "incompatible_schema", "%s: %s", about, said)
	case r.ErrorCode == codeInvalid:
		return client.NewError(client.Other, CodeInvalidSchema, "%s: %s", about, said)
	case r.ErrorCode == 0, r.StatusCode >= http.StatusInternalServerError, r.StatusCode == http.StatusTooManyRequests:
		return client.NewError(client.RegistryDown, "registry_failed", "the registry %s cannot be used: it responds with %s", c.name, said)
	}
	return client.NewError(client.Other, "registry_refused", "%s: %s", about, said)
}

// IsUnavailable reports whether an error concerns the whole registry, and not one schema or record.
func IsUnavailable(err error) bool {
	return client.Is(err, client.RegistryDown) || client.Is(err, client.RegistryLogin) || client.Is(err, client.Timeout)
}

// IsMissing reports whether a subject, a version or a schema does not exist.
func IsMissing(err error) bool {
	return client.Is(err, client.UnknownSubject) || client.Is(err, client.UnknownSchema)
}
