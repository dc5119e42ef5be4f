package broker

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/loglevel"
	"github.com/millrace/millrace/internal/base/sleep"
	"github.com/millrace/millrace/internal/base/work"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/logdirs"
	"github.com/millrace/millrace/internal/node/login"
	"github.com/millrace/millrace/internal/node/oldclients"
	"github.com/millrace/millrace/internal/node/quotas"
	"github.com/millrace/millrace/internal/node/tier"
	"github.com/millrace/millrace/internal/recorder"
	"github.com/millrace/millrace/internal/security/delegation"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/quorum"
	"github.com/millrace/millrace/wire"
)

// common has the parts of a node that both of its halves use.
type common struct {
	clocks
	options     Options
	config      *config.Config
	log         *slog.Logger
	logger      loggers
	id          int32     // node.id
	incarnation wire.UUID // random ID of this start

	quorum *quorum.Quorum // the metadata log, which the controller half opens and closes

	disks           *logdirs.Set
	openLogs        engine.OpenLimit
	entered         atomic.Bool // the start is complete, and directoryFailed is set
	directoryFailed func()

	listeners     *login.Listeners // certificates and SASL of each listener
	workers       *work.Pools
	fetchTimers   *work.LoopTimers // deadlines of parked fetches and of throttled connections
	produceTimers *work.LoopTimers // deadlines of produce requests that wait for acknowledgements
	permissions   permissions
	tokens        *delegation.Tokens
	quotas        *quotas.Limiter
	metrics       *metrics
	recorder      *recorder.Recorder
	oldClients    oldclients.Tracker
	events        *events.List
}

// newCommon reads the configuration and the certificates. It opens no log directory.
func newCommon(o Options) (n *common, err error) {
	o = o.withDefaults()
	if o.Config == nil {
		if o.Config, err = config.Text(o.Properties); err != nil {
			return nil, err
		}
	}
	if err = tier.BucketOf(o.Config).Check(); err != nil {
		return nil, fmt.Errorf("%s: %w", config.Bucket, err)
	}
	o.Log, _ = loglevel.Adjustable(o.Log)
	n = &common{
		options:       o,
		config:        o.Config,
		log:           o.Log,
		id:            int32(o.Config.Int("node.id")),
		workers:       work.NewPools(),
		fetchTimers:   work.NewLoopTimers(sleep.Cores()),
		produceTimers: work.NewLoopTimers(sleep.Cores()),
	}
	_, _ = rand.Read(n.incarnation[:]) // never fails (crypto/rand)
	n.logger = newLoggers(n.id, n.log)
	n.clocks.start(&o, n.id)
	n.recorder = newRecorder(n.id, n.config, n.log)
	n.events = events.NewList(n.id, n.log)
	n.events.UseAuditLog(n.logger.byName[loglevel.Events].log)
	n.metrics = newMetrics(n.recorder)
	n.metrics.telemetry = n.newTelemetry()
	n.openLogs.Most = mostOpenLogs()
	n.permissions.configure(o.Config)
	n.tokens = newTokens(o.Config)
	n.quotas = quotas.New(o.Config, n.fetchTimers)
	n.listeners, err = login.Open(n.loginOptions())
	return n, err
}

// loginOptions returns the parts of this node that authentication uses.
func (n *common) loginOptions() login.Options {
	return login.Options{
		Config:          n.config,
		Log:             n.log,
		Image:           n.image,
		Workers:         n.workers,
		Delegation:      n.tokens,
		Now:             n.now,
		NowOn:           n.nowOn,
		Wall:            n.wall,
		API:             describeAPI,
		RespondVersions: n.respondVersionsBeforeSASL,
		Join:            n.options.Join,
	}
}

// image returns the newest cluster image that this node has applied.
func (n *common) image() *meta.Image { return n.quorum.Image() }

// release comes after both halves have closed. clean marks the log directories as clean.
func (n *common) release(clean bool) error {
	n.events.Flush() // responses that wait for the log still need the workers
	n.fetchTimers.Stop()
	n.produceTimers.Stop()
	n.listeners.Close()
	n.workers.Stop()
	n.events.Flush()           // the workers may have added events
	defer n.events.FlushBulk() // a slow reader of the log must not delay the closing of the disks
	if clean {
		n.wallClock.StoreAtStop()
	}
	return n.disks.Close(clean)
}
