//go:build linux

package audit

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"

	"github.com/millrace/millrace/internal/testing/wait"
)

var pageCases = []auditCase{
	{"metrics", pages("/metrics")},
	{"metrics-detail", pages("/metrics/detail")},
	{"console-overview", pages("/console/api/overview")},
	{"console-topics", pages("/console/api/topics", "/console/api/topic?topic="+prefix+"wide")},
	{"console-groups", pages("/console/api/groups?sort=lag")},
	{"console-lists", pages("/console/api/access", "/console/api/transactions", "/console/api/clients", "/console/api/latency")},
	{"health", func(r *round) func() {
		return func() { r.tool().Run("", "cluster", "health", "-b", r.Kafka) } // its verdict depends on the machine
	}},
}

// pages returns a case that reads pages of the admin listener, as a user of the console.
func pages(paths ...string) func(*round) func() {
	return func(r *round) func() {
		cookies, err := cookiejar.New(nil)
		if err != nil {
			r.t.Fatal(err)
		}
		browser := &http.Client{Jar: cookies, Timeout: wait.Limit}
		read := func(response *http.Response, err error) {
			if err != nil {
				r.t.Fatal(err)
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			if err != nil || response.StatusCode != http.StatusOK {
				r.t.Fatalf("%s: %s, %v: %.500s", response.Request.URL, response.Status, err, body)
			}
		}
		login := fmt.Sprintf(`{"user":%q,"password":%q}`, user, password)
		read(browser.Post("http://"+r.Admin+"/console/api/login", "application/json", strings.NewReader(login)))
		return func() {
			for _, path := range paths {
				read(browser.Get("http://" + r.Admin + path))
			}
		}
	}
}
