package login

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	neturl "net/url"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/security/sasl"
)

// tokenSource has the token with which this node logs in with OAUTHBEARER. The token comes from a
// file, or from a provider for the credentials of a client (RFC 6749, section 4.4). Only a login
// starts a request, because the sessions of nodes do not end with their tokens.
type tokenSource struct {
	settings  *config.TokenSource
	providers *providers

	mu       sync.Mutex
	token    sasl.Secret
	end      time.Time     // expiry time of the token
	askAt    time.Time     // a later login starts a request
	err      error         // error of the last request
	fetching chan struct{} // closed when the request ends; nil: there is no request
}

const (
	// tokenRenewal is the longest time between two requests, while there are logins. A token may
	// become invalid before its end, for example with the key that has signed it.
	tokenRenewal = time.Minute
	tokenRetry   = 2 * time.Second // pause after a failed request, and life of a token from a file
)

// current returns a token. It waits for the provider only if it has no valid one.
func (s *tokenSource) current(ctx context.Context) (sasl.Secret, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.fetching == nil && !now.Before(s.askAt) {
		s.fetching = make(chan struct{})
		s.providers.fetches.Go(s.fetch)
	}
	if done := s.fetching; done != nil && !now.Before(s.end) {
		s.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
	switch {
	case now.Before(s.end):
		return s.token, nil
	case s.err != nil:
		return "", fmt.Errorf("no token from %s: %w", plainURL(s.settings.URL), s.err)
	}
	return "", fmt.Errorf("%s has not sent a token yet", plainURL(s.settings.URL))
}

func (s *tokenSource) fetch() {
	token, life, err := requestToken(s.providers.ctx, s.settings)
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err, s.askAt = err, now.Add(tokenRetry)
	if err == nil {
		s.token = token
		s.end = now.Add(life)
		s.askAt = now.Add(min(life/2, tokenRenewal))
	}
	close(s.fetching)
	s.fetching = nil
}

// requestToken returns a token with its lifetime. No error contains a token or the secret.
func requestToken(ctx context.Context, set *config.TokenSource) (sasl.Secret, time.Duration, error) {
	if strings.HasPrefix(set.URL, "file:") {
		text, err := readURL(ctx, set.URL, nil, nil)
		token := strings.TrimSpace(string(text))
		if err == nil && token == "" {
			err = errors.New("the file is empty")
		}
		return sasl.Secret(token), tokenRetry, err
	}
	form := neturl.Values{"grant_type": {"client_credentials"}}
	if set.Scope != "" {
		form.Set("scope", set.Scope)
	}
	text, err := readURL(ctx, set.URL, set.TLS, func(ctx context.Context) (*http.Request, error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, set.URL, strings.NewReader(form.Encode()))
		if err == nil {
			request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			request.Header.Set("Accept", "application/json")
			request.SetBasicAuth(set.ClientID, string(set.ClientSecret)) // without URL encoding, as in Kafka
		}
		return request, err
	})
	if refusal := (*statusError)(nil); errors.As(err, &refusal) && (refusal.code == http.StatusBadRequest || refusal.code == http.StatusUnauthorized) {
		err = fmt.Errorf("%w; check the client id, the client secret and the scope, and whether the provider wants the first two URL-encoded", err)
	}
	if err != nil {
		return "", 0, err
	}
	var response struct {
		Token   string      `json:"access_token"`
		Seconds json.Number `json:"expires_in"` // optional; some providers send a text
	}
	if json.Unmarshal(text, &response) != nil || response.Token == "" {
		return "", 0, errors.New("the response is not a JSON object with an access_token")
	}
	life := tokenRenewal
	if seconds, err := response.Seconds.Int64(); err == nil && seconds > 0 {
		life = time.Duration(min(seconds, 1<<30)) * time.Second
	}
	return sasl.Secret(response.Token), life, nil
}
