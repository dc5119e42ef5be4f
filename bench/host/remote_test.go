package host

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestUsageFromMetrics(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/metrics" {
			fmt.Fprint(w, "# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total_more 9\n"+
				"process_cpu_seconds_total{job=\"a} b\"} 12.5 1700000000\nprocess_resident_memory_bytes 1.5E7\n")
		}
	}))
	defer server.Close()
	last, err := Scrape(t.Context(), strings.Replace(server.URL, "//", "//user:secret@", 1)+"/metrics")
	if err != nil {
		t.Fatal(err)
	}
	u, err := last.Since(Scraped{at: last.at.Add(-10 * time.Second), cpu: 7500 * time.Millisecond}, 4*time.Second)
	if err != nil || u.CPU() != 2*time.Second || u.Anon != 15e6 || strings.Contains(u.Metrics, "secret") {
		t.Errorf("%+v, %v", u, err)
	}
	if _, err := last.Since(Scraped{cpu: time.Minute}, time.Second); err == nil {
		t.Error("a restart gives a usage")
	}
	if _, err := Scrape(t.Context(), server.URL+"/other"); err == nil || !strings.Contains(err.Error(), "there is no "+cpuMetric) {
		t.Error(err)
	}
}
