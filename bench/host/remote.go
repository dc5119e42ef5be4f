package host

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Scraped holds the standard metrics of a process, which Millrace and the JMX exporter of
// Prometheus both serve.
type Scraped struct {
	url      string // URL of the metrics, without a password
	at       time.Time
	cpu      time.Duration
	resident int64
}

const (
	scrapeTimeout = 5 * time.Second
	largestScrape = 256 << 20
	cpuMetric     = "process_cpu_seconds_total"
	memoryMetric  = "process_resident_memory_bytes"
)

// Scrape reads the metrics of a process in the text format of Prometheus.
func Scrape(ctx context.Context, address string) (s Scraped, err error) {
	u, err := url.Parse(address)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return s, errors.New("metrics: expected a URL such as http://HOST:9644/metrics")
	}
	s.url = u.Redacted()
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return s, err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return s, fmt.Errorf("metrics: %w", err)
	}
	defer response.Body.Close()
	s.at = time.Now()
	if response.StatusCode != http.StatusOK {
		return s, fmt.Errorf("metrics of %s: HTTP status %d", s.url, response.StatusCode)
	}
	if err := s.parse(io.LimitReader(response.Body, largestScrape)); err != nil {
		return s, fmt.Errorf("metrics of %s: %w", s.url, err)
	}
	return s, nil
}

func (s *Scraped) parse(r io.Reader) error {
	found := false
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		end := strings.IndexAny(line, "{ ")
		if end < 0 || (line[:end] != cpuMetric && line[:end] != memoryMetric) {
			continue
		}
		// The labels are optional, and so is a timestamp after the value.
		value, _, _ := strings.Cut(strings.TrimSpace(line[max(end, strings.LastIndexByte(line, '}')+1):]), " ")
		v, err := strconv.ParseFloat(value, 64)
		switch {
		case err != nil || !(v >= 0 && v < 1e15):
			return fmt.Errorf("%s has the value %.40q", line[:end], value)
		case line[:end] == cpuMetric:
			s.cpu, found = time.Duration(v*float64(time.Second)), true
		default:
			s.resident = int64(v)
		}
	}
	if err := lines.Err(); err != nil || found {
		return err
	}
	return errors.New("there is no " + cpuMetric)
}

// Since returns the usage between an earlier scrape and this one, scaled to a window of the given
// length.
func (s Scraped) Since(first Scraped, window time.Duration) (Usage, error) {
	if s.cpu < first.cpu || !s.at.After(first.at) {
		return Usage{}, fmt.Errorf("metrics of %s: the process was restarted", s.url)
	}
	cores := float64(s.cpu-first.cpu) / float64(s.at.Sub(first.at))
	return Usage{Metrics: s.url, Elapsed: window, User: time.Duration(cores * float64(window)),
		Anon: s.resident, PeakAnon: max(s.resident, first.resident)}, nil
}
