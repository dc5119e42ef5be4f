// Package disks has the command cluster disk, which lists, cordons and empties the log directories of
// running nodes.
package disks

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/clustercmd/retry"
	"github.com/millrace/millrace/internal/cli/clustercmd/survey"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

// New returns the command disk.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "disk",
		Short: "List, cordon and empty the log directories of nodes",
		Example: `  millrace cluster disk list
  millrace cluster disk cordon 2 /disk2/data
  millrace cluster disk drain 2 /disk2/data --throttle 50MB/s`,
	}, newList(), newCordon(), newUncordon(), newDrain())
}

// node is a running broker with its log directories.
type node struct {
	cl *client.Cluster
	id int32
	survey.LogDirs
}

// withNode gives a command the arguments ID and DIRECTORY, and runs it with that node.
func withNode(c *cobra.Command, flags *connect.Flags, run func(ctx context.Context, n *node, directory string) error) {
	c.Args, c.ValidArgsFunction = cli.Needs("ID", "DIRECTORY"), connect.Complete(nodeOrDirectory)
	c.RunE = func(c *cobra.Command, args []string) error {
		id, err := strconv.ParseInt(args[0], 10, 32)
		if err != nil || id < 0 {
			return cli.Usage(c, fmt.Errorf("%q is not the id of a node; millrace cluster disk list shows the ids", args[0]))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		n, err := findNode(c.Context(), cl, int32(id))
		if err != nil {
			return err
		}
		return run(c.Context(), n, strings.TrimSpace(args[1]))
	}
}

func nodeOrDirectory(ctx context.Context, cl *client.Cluster, args []string, word string) []string {
	if len(args) == 0 {
		return connect.EveryBroker(ctx, cl, args, word)
	}
	id, err := strconv.ParseInt(args[0], 10, 32)
	if err != nil || len(args) > 1 {
		return nil
	}
	dirs, _ := survey.DescribeDirs(ctx, cl, int32(id), nil) // after an error the list is empty
	return pathsOf(dirs.All)
}

func findNode(ctx context.Context, cl *client.Cluster, id int32) (*node, error) {
	var s survey.Cluster
	if err := s.ReadNodes(ctx, cl); err != nil {
		return nil, err
	}
	switch found := s.Node(id); {
	case slices.Contains(s.Controllers, id):
		return nil, cli.NewFailure(cli.ExitFailed, "unknown_broker", fmt.Sprintf("node %d has only the controller role, so its disk has no replicas", id),
			"millrace cluster disk list shows the disks of the brokers")
	case found == nil:
		return nil, s.NoSuchNode(id, s.Controllers...)
	case !found.Up:
		return nil, cli.NewFailure(cli.ExitFailed, "broker_away", fmt.Sprintf("node %d is down, and only it knows its log directories", id), "start it")
	case !found.HasCordons:
		return nil, cli.NewFailure(cli.ExitFailed, "unsupported", fmt.Sprintf("node %d cannot cordon log directories", id), "upgrade it")
	default:
		return &node{cl, id, found.LogDirs}, nil
	}
}

// refresh reads the log directories again.
func (n *node) refresh(ctx context.Context) error {
	dirs, err := retry.Get(ctx, n.cl, func(ctx context.Context) (survey.LogDirs, error) { return survey.DescribeDirs(ctx, n.cl, n.id, nil) })
	if err != nil {
		return fmt.Errorf("node %d: %w", n.id, err)
	}
	n.LogDirs = dirs
	return nil
}

// find returns the log directory to which the path of a user leads. A link or a relative path is
// resolved on this machine, so it works only on that of the node.
func (n *node) find(given string) (survey.LogDir, error) {
	at := slices.IndexFunc(n.All, func(d survey.LogDir) bool { return path.Clean(d.Path) == path.Clean(given) })
	if info, err := os.Stat(given); at < 0 && err == nil {
		at = slices.IndexFunc(n.All, func(d survey.LogDir) bool {
			other, err := os.Stat(d.Path)
			return err == nil && os.SameFile(info, other)
		})
	}
	if at < 0 {
		return survey.LogDir{}, cli.NewFailure(cli.ExitFailed, "unknown_directory", fmt.Sprintf("%q is not a log directory of node %d", given, n.id),
			"its log.dirs has "+strings.Join(pathsOf(n.All), ", "))
	}
	return n.All[at], nil
}

func pathsOf(dirs []survey.LogDir) []string {
	paths := []string{}
	for _, d := range dirs {
		paths = append(paths, d.Path)
	}
	return paths
}

// command returns the text of a sub-command for a directory of the node.
func (n *node) command(name, dir string) string {
	return fmt.Sprintf("millrace cluster disk %s %d %s", name, n.id, quoted(dir))
}

// quoted returns a path as one word of a shell.
func quoted(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
