package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client/stall"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/nodecall"
)

// ErrNoReports means that no broker knows the request of package observe.
var ErrNoReports = NewError(NoReports, "unsupported", "the brokers make no reports, so they run Kafka or an earlier release of Millrace")

// Observer asks one broker for reports of the whole cluster. It changes to another broker if that
// one fails.
type Observer struct {
	cl   *Cluster
	conn net.Conn // nil: not connected
	node int32    // the broker of conn
	// unsupported is set when all brokers have said that they do not know the request.
	unsupported bool
	avoided     []int32 // brokers that connect passes over; see Events
	listed      []int32 // the brokers in the metadata when conn was opened
}

// Observer returns an observer, which the caller closes.
func (cl *Cluster) Observer() *Observer { return &Observer{cl: cl} }

// Close closes the connection.
func (o *Observer) Close() {
	if o.conn != nil {
		_ = o.conn.Close() // nothing is unsent
		o.conn = nil
	}
}

// Broker returns the broker that has made the last report, or any broker if there is none. A
// request to any broker may go to one that is frozen.
func (o *Observer) Broker() kmsg.Requestor {
	if o.conn == nil {
		return o.cl.Raw
	}
	return o.cl.Raw.Broker(int(o.node))
}

// IsListed reports whether the metadata had a broker when the observer connected. Fenced brokers are
// not listed.
func (o *Observer) IsListed(broker int32) bool { return slices.Contains(o.listed, broker) }

// reportWithin is the time after which the observer tries another broker. A broker waits three
// seconds for the others.
const reportWithin = 5 * time.Second

// Ask returns a report.
func (o *Observer) Ask(ctx context.Context, q observe.Query) (report *observe.Report, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.cl.Timeout)
	defer cancel()
	for range 2 {
		if o.conn == nil {
			if err = o.connect(ctx); err != nil {
				return nil, err
			}
		}
		one, cancel := context.WithTimeout(ctx, max(reportWithin, o.cl.Timeout/2))
		err = o.Exchange(one, func(conn io.ReadWriter) (err error) {
			report, err = observe.Ask(conn, &q)
			return err
		})
		cancel()
		if err == nil {
			return report, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	return nil, fmt.Errorf("ask for a report: %w", err)
}

// Exchange lets ask send one of Millrace's own requests. Successive calls go to the same broker
// until one of them fails.
func (o *Observer) Exchange(ctx context.Context, ask func(io.ReadWriter) error) error {
	if o.conn == nil {
		if err := o.connect(ctx); err != nil {
			return err
		}
	}
	conn := o.conn
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends the wait for the response
	err := ask(conn)
	if stop() && err == nil {
		return nil
	}
	o.Close()
	return cmp.Or(ctx.Err(), err)
}

// connect connects to the first broker that says that it knows the request. Other brokers would log
// an error for it.
func (o *Observer) connect(ctx context.Context) error {
	if o.unsupported {
		return ErrNoReports
	}
	cluster, err := o.cl.brokersOfAny(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type response struct {
		node    int32
		address string
		err     error
	}
	responses := make(chan response, len(cluster.Brokers))
	o.listed = nil
	for _, b := range cluster.Brokers {
		o.listed = append(o.listed, b.NodeID)
		go func() {
			responses <- response{b.NodeID, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), o.knowsRequest(ctx, b.NodeID)}
		}()
	}
	failed := error(ErrNoReports)
	for range cluster.Brokers {
		a := <-responses
		if slices.Contains(o.avoided, a.node) {
			continue
		}
		if a.err == nil {
			if o.conn, a.err = cmp.Or(o.cl.Security, new(Security)).Connect(ctx, a.address); a.err == nil {
				o.node = a.node
				return nil
			}
			o.conn = nil
		}
		if !errors.Is(a.err, ErrNoReports) {
			failed = a.err
		}
	}
	o.unsupported = errors.Is(failed, ErrNoReports) && len(cluster.Brokers) > 0
	return failed
}

func (o *Observer) knowsRequest(ctx context.Context, broker int32) error {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = observe.Software, "0"
	response, err := request.RequestWith(ctx, stall.NamingDials(o.cl.Raw.Broker(int(broker))))
	if err == nil && !slices.ContainsFunc(response.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == nodecall.KeyReport }) {
		return ErrNoReports
	}
	return err
}

// ReportGaps returns a sentence for each reason why a report is not complete.
func ReportGaps(r *observe.Report) (notes []string) {
	switch {
	case r.Upgrading:
		notes = append(notes, "only one broker is shown until all nodes run this release")
	case len(r.Silent) == 1:
		notes = append(notes, fmt.Sprintf("broker %d is down or does not respond, so its part is missing", r.Silent[0]))
	case len(r.Silent) > 1:
		notes = append(notes, fmt.Sprintf("brokers %s are down or do not respond, so their part is missing", text.Ranges(r.Silent)))
	}
	if r.GroupsMissing {
		notes = append(notes, "some lags are missing: a coordinator is loading, or has too many offsets")
	}
	if r.IdleGroups > 0 {
		notes = append(notes, "the lags of "+text.Counted(r.IdleGroups, "idle group")+" are left out, but millrace group lag has them")
	}
	if r.Restricted {
		notes = append(notes, "you may not describe the cluster, so you see only your own requests")
	}
	return notes
}
