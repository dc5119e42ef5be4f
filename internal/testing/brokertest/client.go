package brokertest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/testing/wait"
)

// Connect returns a client that is closed at the end of the test.
func Connect(t testing.TB, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// FastRetries makes a client find new leaders quickly and retry without limit.
func FastRetries() []kgo.Opt {
	return []kgo.Opt{kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }), kgo.RequestRetries(1 << 30),
		kgo.RetryTimeout(10 * time.Minute), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(20 * time.Millisecond)}
}

// Produce sends records, and fails the test unless all of them are acknowledged.
func Produce(t testing.TB, client *kgo.Client, records ...*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// QuorumLeader returns the index of the node that leads the metadata quorum, and its epoch.
func QuorumLeader(client *kgo.Client, limit time.Duration) (index int, epoch int32, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	r, err := request.RequestWith(ctx, client)
	if err != nil {
		return 0, 0, err
	}
	if r.ErrorCode != 0 || len(r.Topics) != 1 || len(r.Topics[0].Partitions) != 1 || r.Topics[0].Partitions[0].LeaderID < 1 {
		return 0, 0, fmt.Errorf("the quorum has no leader now (error code %d)", r.ErrorCode)
	}
	return int(r.Topics[0].Partitions[0].LeaderID) - 1, r.Topics[0].Partitions[0].LeaderEpoch, nil
}

// Page returns a page of an admin listener. Each status but 200 is an error.
func Page(address, path string, limit time.Duration) (string, error) {
	response, err := (&http.Client{Timeout: limit}).Get("http://" + address + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s%s: %s %s", address, path, response.Status, body)
	}
	return string(body), err
}

// Series returns the values on a page of metrics by series.
func Series(page string) (map[string]float64, error) {
	series := map[string]float64{}
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		at := strings.LastIndexByte(line, ' ')
		value, err := strconv.ParseFloat(strings.TrimSuffix(line[at+1:], "\n"), 64)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", line, err)
		}
		series[line[:at]] = value
	}
	return series, nil
}

// Page returns a page of the admin listener of the node.
func (n *Node) Page(path string) string {
	n.T.Helper()
	page, err := Page(n.Admin, path, wait.Limit)
	n.check(err)
	return page
}

// Scrape returns the values on one of its pages of metrics by series.
func (n *Node) Scrape(path string) map[string]float64 {
	n.T.Helper()
	series, err := Series(n.Page(path))
	n.check(err)
	return series
}
