package admin

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/base/tcpport"
)

// echoConsole tells what it has received.
type echoConsole struct{}

func (echoConsole) Serves(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/console/") }

func (echoConsole) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "body %s, TLS %v", body, r.TLS != nil)
}

func TestConsoleGetsBodiesAndKnowsOfTLS(t *testing.T) {
	node, trust := startSecure(t)
	l, err := tcpport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := serve(l, Options{TLS: true})
	defer s.Close()
	s.Show(node.View())
	s.ShowConsole(echoConsole{})
	client := http.Client{Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	for url, want := range map[string]string{"http://%s/console/x": "body b, TLS false", "https://%s/console/x": "body b, TLS true", "http://%s/livez": "must not have a body"} {
		response, err := client.Post(fmt.Sprintf(url, l.Addr()), "text/plain", strings.NewReader("b"))
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if !strings.Contains(string(got), want) {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}
