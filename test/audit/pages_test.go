//go:build linux

package audit

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/testing/wait"
)

var pageCases = []auditCase{
	{"metrics", pages(1, "/metrics")},
	{"metrics-detail", pages(1, "/metrics/detail")},
	{"console-overview", pages(1, "/console/api/overview")},
	{"console-topics", pages(1, "/console/api/topics", "/console/api/topic?topic="+prefix+"wide")},
	{"console-groups", pages(1, "/console/api/groups?sort=lag")},
	{"console-one-group", pages(1, "/console/api/group?group="+prefix+"group.00001")},
	{"console-tabs", pages(4, "/console/api/groups", "/metrics")},
	{"console-lists", pages(1, "/console/api/access", "/console/api/transactions", "/console/api/clients", "/console/api/latency")},
	{"health", func(r *round) func() {
		return func() { r.tool().Run("", "cluster", "health", "-b", r.Kafka) } // its verdict depends on the machine
	}},
}

// pages returns a case in which a user of the console reads pages of the admin listener, in some
// tabs at the same time.
func pages(tabs int, paths ...string) func(*round) func() {
	return func(r *round) func() {
		browser := r.logInToConsole()
		return func() {
			var running sync.WaitGroup
			for range tabs {
				running.Go(func() {
					for _, path := range paths {
						if err := readPage(browser.Get("http://" + r.Admin + path)); err != nil {
							r.t.Error(err)
						}
					}
				})
			}
			running.Wait()
		}
	}
}

func (r *round) logInToConsole() *http.Client {
	cookies, err := cookiejar.New(nil)
	if err != nil {
		r.t.Fatal(err)
	}
	browser := &http.Client{Jar: cookies, Timeout: wait.Limit}
	login := fmt.Sprintf(`{"user":%q,"password":%q}`, user, password)
	if err := readPage(browser.Post("http://"+r.Admin+"/console/api/login", "application/json", strings.NewReader(login))); err != nil {
		r.t.Fatal(err)
	}
	return browser
}

func readPage(response *http.Response, err error) error {
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %.500s", response.Request.URL, response.Status, body)
	}
	return err
}
