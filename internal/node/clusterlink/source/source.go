// Package source reads the source cluster of a link: its groups, topics, settings, log ends and
// ACLs. It sends no request that changes that cluster. Its errors name the cause and the remedy, and
// contain no secret, because they appear in logs and in the status of the link.
package source

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

const (
	dialTimeout    = 4 * time.Second
	requestTimeout = 20 * time.Second
	// hedgeDelay is the wait for metadata before another broker is asked, too. It doubles each time.
	hedgeDelay = time.Second
	// loginCheckInterval is the shortest time between two reads of the login file.
	loginCheckInterval = 2 * time.Second
	// namesPerRequest bounds the topics or groups in one request, and with them its response.
	namesPerRequest = 500
	// parallelRequests bounds the requests that one step of a read sends at a time.
	parallelRequests = 32
)

// ErrOtherCluster means that the address of a link leads to another cluster than its source.
var ErrOtherCluster = errors.New("the address of the link leads to another cluster")

// errNotOffered means that the source lacks an API. Hosted services leave some out, whatever their
// version is.
var errNotOffered = errors.New("the source does not offer the request")

// Client reads one source. It is safe for concurrent use.
type Client struct {
	dir   string
	link  *meta.ClusterLink
	extra []kgo.Opt

	mu        sync.Mutex
	closed    bool
	kafka     *kgo.Client
	login     *login // the login of kafka
	loginErr  error  // the result of the latest read of the login file
	checkedAt time.Time
	// knownGroups had offsets in the latest complete listing.
	knownGroups []string

	cutsMu sync.Mutex // held during AboveCuts
	cuts   map[wire.UUID]*cutCheck
}

// New returns a client, which connects when it is used. dir is the value of DirSetting. The client
// uses only the name, the address and the cluster id of the link.
func New(dir string, link *meta.ClusterLink, extra ...kgo.Opt) *Client {
	return &Client{dir: dir, link: link, extra: extra}
}

// Close closes the connections, and ends the running requests.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.disconnectLocked()
	}
	c.closed = true
}

func (c *Client) disconnectLocked() {
	if c.kafka != nil {
		c.kafka.Close()
		c.login.release()
	}
}

// Kafka returns the client for the next requests. It replaces that client when the login file, or a
// certificate that the file names, has changed.
func (c *Client) Kafka() (*kgo.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, kgo.ErrClientClosed
	}
	if time.Since(c.checkedAt) >= loginCheckInterval {
		c.loginErr = c.renewLocked()
		c.checkedAt = time.Now()
	}
	return c.kafka, c.loginErr
}

// currentLogin returns nil until Kafka has succeeded.
func (c *Client) currentLogin() *login {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.login
}

func (c *Client) renewLocked() error {
	l, err := readLogin(c.dir, c.link)
	if err != nil || l.equal(c.login) {
		return err
	}
	l = l.share()
	kafka, err := l.connect(c.link, c.extra)
	if err != nil {
		l.release()
		return err
	}
	c.disconnectLocked()
	c.kafka = kafka
	c.login = l
	return nil
}

// Metadata returns the brokers and the named topics. It uses no cache and creates no topic. It
// fails with ErrOtherCluster if the cluster id is not that of the link's source.
func (c *Client) Metadata(ctx context.Context, topics []string) (*kmsg.MetadataResponse, error) {
	v, err := c.describe(ctx, metadataOf(topics...))
	if err != nil {
		return nil, err
	}
	return v.MetadataResponse, nil
}

// view is the cluster as one of its brokers sees it.
type view struct {
	*kmsg.MetadataResponse
	kafka  *kgo.Client
	broker *kgo.Broker // the broker that has responded
}

// describe asks any broker for metadata. It returns the view also with ErrOtherCluster.
func (c *Client) describe(ctx context.Context, request *kmsg.MetadataRequest) (*view, error) {
	kafka, err := c.Kafka()
	if err != nil {
		return nil, err
	}
	shard := askAnyBroker(ctx, kafka, *request)
	if shard.Err != nil {
		return nil, c.Explain(ctx, shard.Err)
	}
	v := &view{shard.Resp.(*kmsg.MetadataResponse), kafka, kafka.Broker(int(shard.Meta.NodeID))}
	return v, c.checkCluster(v.MetadataResponse)
}

// askAnyBroker returns the first result of a hedged request. The client library takes the brokers in
// turn, but waits half a minute for one that accepts connections and then stalls.
func askAnyBroker(ctx context.Context, kafka *kgo.Client, request kmsg.MetadataRequest) kgo.ResponseShard {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	results := make(chan kgo.ResponseShard)
	for delay := hedgeDelay; ; delay *= 2 {
		own := request // the library sets its version
		go func() {
			select {
			case results <- kafka.RequestSharded(ctx, &own)[0]:
			case <-ctx.Done():
			}
		}()
		select {
		case result := <-results:
			return result
		case <-ctx.Done():
			return kgo.ResponseShard{Err: ctx.Err()}
		case <-time.After(delay):
		}
	}
}

// checkCluster accepts any cluster for a link that has not been created yet.
func (c *Client) checkCluster(m *kmsg.MetadataResponse) error {
	switch {
	case m.Version < 10: // Kafka 2.8 has added this version, and with it topic ids
		return fmt.Errorf("the source %s is older than Kafka 2.8, and cannot report that it has lost records; "+
			"upgrade it first, or copy it with `millrace log mirror`", text.Printable(c.link.From))
	case m.ClusterID == nil || *m.ClusterID == "" || len(m.Brokers) == 0:
		return fmt.Errorf("the source %s names no cluster id or no brokers; it may still be starting", text.Printable(c.link.From))
	case c.link.SourceCluster != "" && *m.ClusterID != c.link.SourceCluster:
		return fmt.Errorf("%w: %s is %.100q, and the link follows %.100q; correct --from, or create another link",
			ErrOtherCluster, text.Printable(c.link.From), *m.ClusterID, c.link.SourceCluster)
	}
	return nil
}

// metadataOf returns a request for the brokers and these topics. It does not create them.
func metadataOf(topics ...string) *kmsg.MetadataRequest {
	request := kmsg.NewPtrMetadataRequest()
	request.AllowAutoTopicCreation = false
	request.Topics = make([]kmsg.MetadataRequestTopic, len(topics)) // nil would ask for all
	for i := range topics {
		request.Topics[i].Topic = &topics[i]
	}
	return request
}

// ask sends a request to one broker, and repeats it if an idle connection was closed.
func ask[R kmsg.Response](ctx context.Context, broker *kgo.Broker, request kmsg.Request) (response R, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	raw, err := broker.RetriableRequest(ctx, request)
	if err != nil && strings.Contains(err.Error(), "broker is too old") { // the client has no exported error for this
		return response, fmt.Errorf("%w %s", errNotOffered, kmsg.NameForKey(request.Key()))
	}
	if err != nil {
		return response, err
	}
	return raw.(R), nil
}
