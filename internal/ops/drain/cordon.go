package drain

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/retry"
)

const cordonSetting = "cordoned.log.dirs"

// IsCordoned reports whether a directory has a cordon.
func (n *Node) IsCordoned(dir string) bool { return slices.Contains(n.CordonedPaths(), dir) }

// Cordon appends to the setting, so that two commands at once keep both cordons. The first dynamic
// value replaces that of the file, so the request has the present cordons, too.
func (n *Node) Cordon(ctx context.Context, dir string) error {
	if n.IsCordoned(dir) {
		return nil
	}
	if err := n.changeCordons(ctx, kmsg.IncrementalAlterConfigOpAppend, new(ops.PathList(append(n.CordonedPaths(), dir)))); err != nil {
		return err
	}
	return n.awaitCordon(ctx, dir, true)
}

// Uncordon replaces the setting by the paths of the other cordons, because it may be * or name the
// directory by a link.
func (n *Node) Uncordon(ctx context.Context, dir string) error {
	values, err := n.readCordons(ctx)
	if err != nil || (!n.IsCordoned(dir) && !names(values.dynamic, dir)) {
		return err
	}
	others := slices.DeleteFunc(n.CordonedPaths(), func(other string) bool { return other == dir })
	op, value := kmsg.IncrementalAlterConfigOpSet, new(ops.PathList(others))
	if *value == values.file {
		op, value = kmsg.IncrementalAlterConfigOpDelete, nil
	}
	if err := n.changeCordons(ctx, op, value); err != nil {
		return err
	}
	if value != nil && values.file != "" {
		n.report.Tell("note: the setting now overrides %s=%s in the configuration file of node %d", cordonSetting, values.file, n.ID)
	}
	return n.awaitCordon(ctx, dir, false)
}

// FindCordoned is like Find, and also knows a cordoned path that has left log.dirs.
func (n *Node) FindCordoned(ctx context.Context, given string) (string, error) {
	dir, unknown := n.Find(given)
	if unknown == nil {
		return dir.Path, nil
	}
	values, err := n.readCordons(ctx)
	if err == nil && !names(values.dynamic, given) {
		err = unknown
	}
	return given, err
}

// names reports whether the value of a list setting has a path.
func names(list, dir string) bool {
	const comma = "\x00" // stands for a comma in a path
	return dir != "" && slices.ContainsFunc(strings.Split(strings.ReplaceAll(list, `\,`, comma), ","), func(entry string) bool {
		return path.Clean(strings.ReplaceAll(strings.TrimSpace(entry), comma, ",")) == path.Clean(dir)
	})
}

// cordonValues has the values of cordoned.log.dirs by their source.
type cordonValues struct{ dynamic, file string }

func (n *Node) readCordons(ctx context.Context) (cordonValues, error) {
	request := client.SettingsRequest([]client.Resource{client.BrokerResource(n.ID)}, cordonSetting)
	request.IncludeSynonyms = true
	return retry.Get(ctx, n.cl, func(ctx context.Context) (values cordonValues, err error) {
		response, err := request.RequestWith(ctx, n.cl.Raw.Broker(int(n.ID)))
		if err != nil {
			return values, err
		}
		for _, r := range response.Resources {
			if err := client.CodeError(r.ErrorCode, r.ErrorMessage); err != nil {
				return values, fmt.Errorf("read %s of node %d: %w", cordonSetting, n.ID, err)
			}
			for _, c := range r.Configs {
				for _, s := range c.ConfigSynonyms {
					switch s.Source {
					case kmsg.ConfigSourceDynamicBrokerConfig:
						values.dynamic = client.OrEmpty(s.Value)
					case kmsg.ConfigSourceStaticBrokerConfig:
						values.file = client.OrEmpty(s.Value)
					}
				}
			}
		}
		return values, nil
	})
}

// changeCordons sends the change to the node itself, because no other node can check its paths.
func (n *Node) changeCordons(ctx context.Context, op kmsg.IncrementalAlterConfigOp, value *string) error {
	change := client.SettingsChange(client.BrokerResource(n.ID), map[string]*string{cordonSetting: value})
	change.Configs[0].Op = op
	return retry.Do(ctx, n.cl, func(ctx context.Context) error {
		if err := client.AlterSettings(ctx, n.cl.Raw.Broker(int(n.ID)), change); err != nil {
			return fmt.Errorf("change %s of node %d: %w", cordonSetting, n.ID, err)
		}
		return nil
	})
}

// awaitCordon waits until the node shows a change. Kafka applies it after its response.
func (n *Node) awaitCordon(ctx context.Context, dir string, cordoned bool) error {
	for begin := time.Now(); time.Since(begin) < n.cl.Timeout; {
		if err := n.refresh(ctx); err != nil || n.IsCordoned(dir) == cordoned {
			return err
		}
		if err := clock.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return problem.New(problem.Timeout, "timeout", fmt.Sprintf("node %d has accepted the change of %s, but does not show it", n.ID, cordonSetting),
		fmt.Sprintf("another client may have changed it again; millrace config get %s shows the value", client.BrokerResource(n.ID)))
}
