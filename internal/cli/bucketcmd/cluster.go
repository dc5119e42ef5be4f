//go:build linux && !386 && !arm

package bucketcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/backupapi"
	"github.com/millrace/millrace/internal/storage/objstore/bucket"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// readImage returns the newest metadata of the brokers. It asks all of them, because one may lag.
func readImage(ctx context.Context, cl *client.Cluster) (*meta.Image, error) {
	cluster, err := cl.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	var newest *backupapi.Response
	failed := errors.New("the cluster has no running broker")
	for _, b := range cluster.Brokers {
		known := int64(-1)
		if newest != nil {
			known = newest.Index
		}
		switch r, err := askForImage(ctx, cl, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), known); {
		case err == wire.ClusterAuthorizationFailed:
			return nil, cli.NewFailure(cli.ExitDenied, "not_super_user", "only a super user may read the lists of the segments in the bucket",
				"log in as a user in super.users; millrace cluster health and millrace topic describe need fewer rights")
		case err == io.EOF:
			failed = cli.NewFailure(cli.ExitFailed, "unsupported",
				"the brokers do not know the request for the metadata, so they run Kafka or an earlier release of Millrace",
				"millrace topic describe shows the offsets of a tiered topic of Kafka")
		case err != nil:
			failed = fmt.Errorf("read the metadata from broker %d: %w", b.NodeID, err)
		case r.Index > known:
			newest = r
		}
	}
	if newest == nil {
		return nil, failed
	}
	im, err := meta.DecodeSnapshot(newest.Snapshot)
	if err != nil {
		return nil, cli.NewFailure(cli.ExitFailed, "newer_release", "the metadata of the cluster cannot be read: "+err.Error(),
			"use the release that the brokers run")
	}
	return im, nil
}

func askForImage(ctx context.Context, cl *client.Cluster, address string, known int64) (*backupapi.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	conn, err := cmp.Or(cl.Security, new(client.Security)).Connect(ctx, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // also ends the wait for the response
	r, err := backupapi.Ask(conn, known)
	return r, cmp.Or(ctx.Err(), err)
}

// settingsOf returns the place of the bucket in the settings of a broker. It leaves out the source
// of the keys: only the user decides whether this machine asks its metadata address.
func settingsOf(ctx context.Context, cl *client.Cluster, broker int32) (o bucket.Options, err error) {
	settings, err := cl.Settings(ctx, client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: fmt.Sprint(broker)})
	fields := map[string]*string{config.Bucket: &o.URL, config.Bucket + ".endpoint": &o.Endpoint, config.Bucket + ".region": &o.Region,
		config.Bucket + ".addressing": &o.Addressing}
	for _, s := range settings {
		if field := fields[s.Name]; field != nil {
			*field = client.OrEmpty(s.Value)
		}
	}
	return o, err
}
