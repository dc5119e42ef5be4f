package login

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/testing/testfile"
)

func newTokenSource(t *testing.T, url string) *tokenSource {
	s := &tokenSource{settings: &config.TokenSource{URL: url, ClientID: "node", ClientSecret: "secret"}, providers: newProviders(slog.Default())}
	t.Cleanup(s.providers.close)
	return s
}

func TestASlowOrFailingProviderDoesNotEndTheLogins(t *testing.T) {
	t.Parallel()
	responses := make(chan string)
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, <-responses) }))
	defer provider.Close()
	s := newTokenSource(t, provider.URL)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	respond := func(text string) {
		responses <- text
		s.providers.fetches.Wait()
	}
	if _, err := s.current(ended); err == nil || !strings.Contains(err.Error(), "has not sent a token yet") {
		t.Errorf("before the first response: %v", err)
	}
	respond(`{"access_token":"first","expires_in":"3600"}`) // the request has outlasted its login
	s.askAt = time.Time{}
	if token, err := s.current(t.Context()); token != "first" || err != nil {
		t.Errorf("during a renewal: %v", err)
	}
	respond(`{"id_token":"secret"}`)
	if token, err := s.current(t.Context()); token != "first" || err != nil {
		t.Errorf("after a failed renewal: %v", err)
	}
	s.end = time.Time{}
	if _, err := s.current(ended); err == nil || !strings.Contains(err.Error(), "access_token") || strings.Contains(err.Error(), "secret") {
		t.Errorf("after the end of the token: %v", err)
	}
}

func TestATokenComesFromAFile(t *testing.T) {
	t.Parallel()
	if token, err := newTokenSource(t, "file:"+testfile.Temp(t, "token", "\ufeffa.b.c\r\n")).current(t.Context()); token != "a.b.c" || err != nil {
		t.Errorf("%q, %v", string(token), err)
	}
	empty := "file:" + testfile.Temp(t, "token", "\n")
	if _, err := newTokenSource(t, empty).current(t.Context()); err == nil || !strings.Contains(err.Error(), empty+": the file is empty") {
		t.Errorf("an empty file: %v", err)
	}
}

func TestARefusalOfTheProviderNamesTheRemedy(t *testing.T) {
	t.Parallel()
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "quoted-secret", http.StatusUnauthorized) }))
	defer provider.Close()
	_, err := newTokenSource(t, provider.URL).current(t.Context())
	if text := fmt.Sprint(err); !strings.Contains(text, "401 Unauthorized; check the client id") || strings.Contains(text, "quoted-secret") {
		t.Error(text)
	}
}
