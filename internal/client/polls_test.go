package client_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// Such an error has no topic, like a refused login, but waiting does not end it.
func TestAResponseAboveTheLimitIsNotRetried(t *testing.T) {
	kc, err := kgo.NewClient(kgo.SeedBrokers(kafkatest.Start(t).Addrs()...), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("t"),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.BrokerMaxReadBytes(16<<10), kgo.FetchMaxBytes(8<<10))
	if err != nil {
		t.Fatal(err)
	}
	defer kc.Close()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	if err := kc.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: make([]byte, 32<<10)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	fetches := kc.PollFetches(ctx)
	if err := fetches.Err(); err == nil || !strings.Contains(err.Error(), "16384") || client.HasOnlyRetriedErrors(fetches) {
		t.Errorf("the error %v counts as retried, or does not name the limit", err)
	}
}

// A proxy may respond with HTTP while its broker restarts. The client takes that for a large size, too.
func TestAnHTTPResponseIsRetried(t *testing.T) {
	proxy := httptest.NewUnstartedServer(nil)
	proxy.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			_, _ = io.WriteString(conn, "HTTP/1.1 503 Service Unavailable\r\n\r\n")
		}
	}
	proxy.Start()
	defer proxy.Close()
	kc, err := kgo.NewClient(kgo.SeedBrokers(proxy.Listener.Addr().String()), kgo.ConsumeTopics("t"), kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer kc.Close()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	fetches := kc.PollFetches(ctx)
	if err := fetches.Err(); err == nil || !strings.Contains(err.Error(), "HTTP") || !client.HasOnlyRetriedErrors(fetches) {
		t.Errorf("the error %v does not count as retried", err)
	}
}
