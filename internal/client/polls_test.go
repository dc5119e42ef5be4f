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
	"github.com/millrace/millrace/internal/client/membership"
	"github.com/millrace/millrace/internal/client/stall"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/kafkatest"
)

// Such an error has no topic, like a refused login, but waiting does not end it.
func TestAResponseAboveTheLimitIsNotRetried(t *testing.T) {
	monitor := stall.NewMonitor(time.Minute, true)
	kc, err := kgo.NewClient(kgo.WithHooks(monitor), kgo.SeedBrokers(kafkatest.Start(t).Addrs()...), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("t"),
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
	if err := fetches.Err(); err == nil || !strings.Contains(err.Error(), "16384") || client.HasOnlyRetriedErrors(monitor, fetches) {
		t.Errorf("the error %v counts as retried, or does not name the limit", err)
	}
}

// A proxy may respond with HTTP while its broker restarts, and a seed may be the port of another program.
// The client takes their first bytes for a large size, too.
func TestAResponseInAnotherProtocolIsRetried(t *testing.T) {
	for _, greeting := range []string{"HTTP/1.1 503 Service Unavailable\r\n\r\n", "SSH-2.0-OpenSSH\r\n"} {
		server := httptest.NewUnstartedServer(nil)
		server.Config.ConnState = func(conn net.Conn, state http.ConnState) {
			if state == http.StateNew {
				_, _ = io.WriteString(conn, greeting)
			}
		}
		server.Start()
		defer server.Close()
		monitor := stall.NewMonitor(time.Minute, true)
		kc, err := kgo.NewClient(kgo.WithHooks(monitor), kgo.SeedBrokers(server.Listener.Addr().String()), kgo.ConsumeTopics("t"),
			kgo.MetadataMinAge(10*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		defer kc.Close()
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
		defer cancel()
		fetches := kc.PollFetches(ctx)
		if err := fetches.Err(); err == nil || !strings.Contains(err.Error(), "large response") || !client.HasOnlyRetriedErrors(monitor, fetches) {
			t.Errorf("%q: the error %v does not count as retried", greeting, err)
		} else if !membership.CoordinatorLost(&kgo.ErrGroupSession{Err: err}) {
			t.Errorf("%q: the error %v would end a member of a group", greeting, err)
		}
	}
}
