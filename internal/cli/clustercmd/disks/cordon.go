package disks

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

const cordonSetting = "cordoned.log.dirs"

func newCordon() *cobra.Command {
	return newCordonChange("cordon", "Keep new replicas away from a log directory",
		`The command adds the directory to cordoned.log.dirs of the node. The directory keeps its replicas, and moves into it are cancelled. A
node with a cordon on all its directories gets no new replicas.`,
		func(ctx context.Context, n *node, given string) (string, error) {
			dir, err := n.find(given)
			if err == nil {
				err = n.cordon(ctx, dir.Path)
			}
			replicas := cli.Counted(loadsOf(&n.LogDirs)[dir.Path].replicas, "replica")
			return fmt.Sprintf("%s of node %d is cordoned, and keeps its %s", dir.Path, n.id, replicas), err
		})
}

func newUncordon() *cobra.Command {
	return newCordonChange("uncordon", "Let a log directory take new replicas again",
		`The command removes the directory from cordoned.log.dirs of the node, also if it has left log.dirs. Other cordons stay. A cordon of
the configuration file is overridden, also after a restart. millrace cluster rebalance then gives the directory its share of replicas.`,
		func(ctx context.Context, n *node, given string) (string, error) {
			dir, unknown := n.find(given)
			if unknown != nil {
				values, err := n.readCordons(ctx)
				if err != nil {
					return "", err
				}
				if !names(values.dynamic, given) {
					return "", unknown
				}
				dir.Path = given
			}
			return fmt.Sprintf("%s of node %d is not cordoned", dir.Path, n.id), n.uncordon(ctx, dir.Path)
		})
}

// newCordonChange returns a command whose change returns the line for the user.
func newCordonChange(name, short, long string, change func(ctx context.Context, n *node, given string) (string, error)) *cobra.Command {
	example := "  millrace cluster disk " + name + " 2 /disk2/data"
	c := &cobra.Command{Use: name + " ID DIRECTORY", Short: short, Long: long, Example: example + "\n" + example + " -o json | jq .cordoned_dirs"}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "text", "json")
	withNode(c, flags, func(ctx context.Context, n *node, given string) error {
		line, err := change(ctx, n, given)
		if err != nil {
			return err
		}
		if n.Cordoned {
			cli.Tell("note: node %d has no working log directory without a cordon, so it gets no new replicas", n.id)
		}
		if *output != "json" {
			return cli.PrintLine(line)
		}
		return cli.PrintJSON(os.Stdout, struct {
			Schema   string   `json:"schema"`
			Node     int32    `json:"node"`
			Cordoned []string `json:"cordoned_dirs"`
		}{"millrace.cluster.disk." + name + "/v1", n.id, n.CordonedPaths()})
	})
	return c
}

func (n *node) isCordoned(dir string) bool { return slices.Contains(n.CordonedPaths(), dir) }

// cordon appends to the setting, so that two commands at once keep both cordons. The first dynamic
// value replaces that of the file, so the request has the present cordons, too.
func (n *node) cordon(ctx context.Context, dir string) error {
	if n.isCordoned(dir) {
		return nil
	}
	if err := n.changeCordons(ctx, kmsg.IncrementalAlterConfigOpAppend, new(survey.PathList(append(n.CordonedPaths(), dir)))); err != nil {
		return err
	}
	return n.awaitCordon(ctx, dir, true)
}

// uncordon replaces the setting by the paths of the other cordons, because it may be * or name the
// directory by a link.
func (n *node) uncordon(ctx context.Context, dir string) error {
	values, err := n.readCordons(ctx)
	if err != nil || !n.isCordoned(dir) && !names(values.dynamic, dir) {
		return err
	}
	others := slices.DeleteFunc(n.CordonedPaths(), func(other string) bool { return other == dir })
	op, value := kmsg.IncrementalAlterConfigOpSet, new(survey.PathList(others))
	if *value == values.file {
		op, value = kmsg.IncrementalAlterConfigOpDelete, nil
	}
	if err := n.changeCordons(ctx, op, value); err != nil {
		return err
	}
	if value != nil && values.file != "" {
		cli.Tell("note: the setting now overrides %s=%s in the configuration file of node %d", cordonSetting, values.file, n.id)
	}
	return n.awaitCordon(ctx, dir, false)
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

func (n *node) resource() client.Resource {
	return client.Resource{Kind: kmsg.ConfigResourceTypeBroker, Name: fmt.Sprint(n.id)}
}

func (n *node) readCordons(ctx context.Context) (cordonValues, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.IncludeSynonyms = true
	broker := n.resource()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: broker.Kind, ResourceName: broker.Name, ConfigNames: []string{cordonSetting}}}
	return retry.Get(ctx, n.cl, func(ctx context.Context) (values cordonValues, err error) {
		response, err := request.RequestWith(ctx, n.cl.Raw.Broker(int(n.id)))
		if err != nil {
			return values, err
		}
		for _, r := range response.Resources {
			if err := client.CodeError(r.ErrorCode, r.ErrorMessage); err != nil {
				return values, fmt.Errorf("read %s of node %d: %w", cordonSetting, n.id, err)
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
func (n *node) changeCordons(ctx context.Context, op kmsg.IncrementalAlterConfigOp, value *string) error {
	change := client.SettingsChange(n.resource(), map[string]*string{cordonSetting: value})
	change.Configs[0].Op = op
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, change)
	return retry.Do(ctx, n.cl, func(ctx context.Context) error {
		response, err := request.RequestWith(ctx, n.cl.Raw.Broker(int(n.id)))
		if err != nil {
			return err
		}
		for _, r := range response.Resources {
			if err := client.CodeError(r.ErrorCode, r.ErrorMessage); err != nil {
				return fmt.Errorf("change %s of node %d: %w", cordonSetting, n.id, err)
			}
		}
		return nil
	})
}

// awaitCordon waits until the node shows a change. Kafka applies it after its response.
func (n *node) awaitCordon(ctx context.Context, dir string, cordoned bool) error {
	for begin := time.Now(); time.Since(begin) < n.cl.Timeout; {
		if err := n.refresh(ctx); err != nil || n.isCordoned(dir) == cordoned {
			return err
		}
		if err := clock.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return cli.NewFailure(cli.ExitTimeout, "timeout", fmt.Sprintf("node %d has accepted the change of %s, but does not show it", n.id, cordonSetting),
		fmt.Sprintf("another client may have changed it again; millrace config get %s shows the value", n.resource()))
}
