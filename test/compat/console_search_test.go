//go:build compat

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
)

var searchedGiB = flag.Float64("console.gib", 0, "size of the topic that the console searches beside a producer; needs a quiet machine")

func TestConsoleCancelsASearch(t *testing.T) {
	s := startMillrace(t, t.TempDir())
	brokertest.Produce(t, consoleClient(t, s.Kafka, kgo.AllowAutoTopicCreation()), &kgo.Record{Topic: "hay", Value: []byte("a needle")})
	// The proxy holds the first search, as a large topic would.
	var held, cancelled atomic.Bool
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Admin})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte("needle")) && !held.Swap(true) {
			<-r.Context().Done()
			cancelled.Store(true)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	p := openConsole(t, proxy.URL+"/")
	p.visit("topic?topic=hay&text=needle")
	wait.For(t, "the search", held.Load)
	p.press("button", "Cancel")
	wait.For(t, "the end of its request", cancelled.Load)
	p.press("button", "Search on")
	p.expect("td", "a needle")
}

// Seconds with and without a search take turns, so that both meet the same machine.
func TestConsoleSearchSparesProducers(t *testing.T) {
	if *searchedGiB == 0 {
		t.Skip("it measures speed: make console GIB=10")
	}
	s := startMillrace(t, t.TempDir(), "millrace.durability=os", "num.partitions=4")
	filler, value := consoleClient(t, s.Kafka, kgo.AllowAutoTopicCreation()), bytes.Repeat([]byte(`{"name":"hay"}, `), 64)
	for range int(*searchedGiB * (1 << 20)) {
		filler.Produce(t.Context(), &kgo.Record{Topic: "hay", Value: value}, nil)
	}
	if err := filler.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	producer := consoleClient(t, s.Kafka, kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(0))
	produceWhile := func(ctx context.Context) (times []time.Duration) {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for ; ctx.Err() == nil; <-tick.C {
			begin := time.Now()
			brokertest.Produce(t, producer, &kgo.Record{Topic: "live", Value: value})
			times = append(times, time.Since(begin))
		}
		return times
	}
	var alone, beside []time.Duration
	var searched, remaining int64
	var searching time.Duration
	var cursor map[string]int64
	for first := true; first || remaining > 0; first = false {
		second, cancel := context.WithTimeout(t.Context(), time.Second)
		alone = append(alone, produceWhile(second)...)
		cancel()
		var page struct {
			Cursor           map[string]int64
			Remaining, Bytes int64
		}
		call, answered := context.WithCancelCause(t.Context())
		begin := time.Now()
		go func() {
			query, _ := json.Marshal(map[string]any{"topic": "hay", "text": "needle", "cursor": cursor})
			response, err := http.Post("http://"+s.Admin+"/console/api/records", "application/json", bytes.NewReader(query))
			if err == nil {
				err = json.NewDecoder(response.Body).Decode(&page)
				response.Body.Close()
			}
			answered(err)
		}()
		beside = append(beside, produceWhile(call)...)
		if page.Bytes == 0 {
			t.Fatalf("the search has read nothing: %v", context.Cause(call))
		}
		cursor = page.Cursor
		remaining = page.Remaining
		searched = searched + page.Bytes
		searching = searching + time.Since(begin)
	}
	p99 := func(times []time.Duration) time.Duration {
		return slices.Sorted(slices.Values(times))[len(times)*99/100]
	}
	t.Logf("searched %d MB in %v; p99 of the producer: %v alone, %v beside the search", searched/1e6, searching.Round(time.Millisecond), p99(alone), p99(beside))
	if float64(searched) < *searchedGiB*(1<<30) {
		t.Error("a part of the topic was not written, or not searched")
	}
	if p99(beside) >= p99(alone)*3/2 {
		t.Error("the search raises the p99 by half or more")
	}
}
