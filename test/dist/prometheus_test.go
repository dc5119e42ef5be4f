//go:build dist

package dist

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/millrace/millrace/internal/testing/wait"
)

// prometheus is a Prometheus with deploy/prometheus.yaml that scrapes the nodes of a composition.
//
// It has each alert twice. The copy with the prefix Fast has seconds in place of minutes, so that a
// fault fires it soon.
type prometheus struct {
	*composition
	client *http.Client
}

func startPrometheus(c *composition) *prometheus {
	dir, rules := c.t.TempDir(), readText(c.t, deployFolder, "alerts.yaml")
	fast := regexp.MustCompile(`(for: |\[|offset )(\d+)m\b`).ReplaceAllString(rules, "${1}${2}s")
	config := strings.NewReplacer("15s", "500ms", "[alerts.yaml]", "[alerts.yaml, fast.yaml]").Replace(readText(c.t, deployFolder, "prometheus.yaml"))
	for name, text := range map[string]string{"prometheus.yaml": config, "alerts.yaml": rules, "fast.yaml": strings.ReplaceAll(fast, "alert: Millrace", "alert: Fast")} {
		must(c.t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	must(c.t, os.Symlink(filepath.Join(c.volumes, "secrets"), filepath.Join(dir, "secrets")))
	serve(c.t, "Prometheus", c.lan.tool("prometheus", "--config.file="+filepath.Join(dir, "prometheus.yaml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address=127.0.0.1:9090"))
	p := &prometheus{c, &http.Client{Transport: &http.Transport{DialContext: c.lan.dial}}}
	p.await("count(millrace_build_info) == 3")
	return p
}

// sample is one series in the result of a query.
type sample struct {
	Metric map[string]string
	Value  [2]any // the time, and the value as a string
}

func (p *prometheus) query(expression string) ([]sample, error) {
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, "http://127.0.0.1:9090/api/v1/query?query="+url.QueryEscape(expression), nil)
	must(p.t, err)
	var answer struct{ Data struct{ Result []sample } }
	err = fetchJSON(p.client, request, &answer)
	return answer.Data.Result, err
}

// await waits until a query has a result that is a number.
func (p *prometheus) await(expression string) (result []sample) {
	p.t.Helper()
	wait.ForNoError(p.t, expression, func() (err error) {
		if result, err = p.query(expression); err == nil && (len(result) == 0 || result[0].Value[1] == "NaN") {
			return fmt.Errorf("the result is %v", result)
		}
		return err
	})
	return result
}

// expectNone fails the test if a query has a result.
func (p *prometheus) expectNone(expression string) {
	p.t.Helper()
	if result, err := p.query(expression); err != nil || len(result) > 0 {
		p.t.Errorf("%s: %v, %v", expression, result, err)
	}
}
