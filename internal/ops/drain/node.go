package drain

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/ops/problem"
	"github.com/millrace/millrace/internal/ops/progress"
	"github.com/millrace/millrace/internal/ops/retry"
)

// Node is a running broker with its log directories.
type Node struct {
	ID int32
	ops.LogDirs

	cl     *client.Cluster
	report progress.Func
}

// FindNode returns a broker that runs, and can cordon its log directories.
func FindNode(ctx context.Context, cl *client.Cluster, id int32, report progress.Func) (*Node, error) {
	s, err := ops.SurveyNodes(ctx, cl)
	if err != nil {
		return nil, err
	}
	switch found := s.Node(id); {
	case slices.Contains(s.ControllerIDs, id):
		return nil, problem.New(problem.Failed, "unknown_broker", fmt.Sprintf("node %d has only the controller role, so its disk has no replicas", id),
			"millrace cluster disk list shows the disks of the brokers")
	case found == nil:
		return nil, s.NoSuchNode(id, s.ControllerIDs...)
	case !found.Up:
		return nil, problem.New(problem.Failed, "broker_away", fmt.Sprintf("node %d is down, and only it knows its log directories", id), "start it")
	case !found.HasCordons:
		return nil, problem.New(problem.Failed, "unsupported", fmt.Sprintf("node %d cannot cordon log directories", id), "upgrade it")
	default:
		return &Node{id, found.LogDirs, cl, report}, nil
	}
}

// refresh reads the log directories again.
func (n *Node) refresh(ctx context.Context) error {
	dirs, err := retry.Get(ctx, n.cl, func(ctx context.Context) (ops.LogDirs, error) { return ops.DescribeDirs(ctx, n.cl, n.ID, nil) })
	if err != nil {
		return fmt.Errorf("node %d: %w", n.ID, err)
	}
	n.LogDirs = dirs
	return nil
}

// Find returns the log directory to which the path of a user leads. A link or a relative path is
// resolved on this machine, so it works only on that of the node.
func (n *Node) Find(given string) (ops.LogDir, error) {
	at := slices.IndexFunc(n.All, func(d ops.LogDir) bool { return path.Clean(d.Path) == path.Clean(given) })
	if info, err := os.Stat(given); at < 0 && err == nil {
		at = slices.IndexFunc(n.All, func(d ops.LogDir) bool {
			other, err := os.Stat(d.Path)
			return err == nil && os.SameFile(info, other)
		})
	}
	if at < 0 {
		return ops.LogDir{}, problem.New(problem.Failed, "unknown_directory", fmt.Sprintf("%q is not a log directory of node %d", given, n.ID),
			"its log.dirs has "+strings.Join(PathsOf(n.All), ", "))
	}
	return n.All[at], nil
}

// PathsOf returns the paths of log directories.
func PathsOf(dirs []ops.LogDir) []string {
	paths := []string{}
	for _, d := range dirs {
		paths = append(paths, d.Path)
	}
	return paths
}

// command returns the text of a sub-command for a directory of the node.
func (n *Node) command(name, dir string) string {
	return fmt.Sprintf("millrace cluster disk %s %d %s", name, n.ID, problem.ShellWord(dir))
}

// ReportedDirectories returns the directories that each node reports. Kafka returns client.ErrNoReports.
func ReportedDirectories(ctx context.Context, cl *client.Cluster) (map[int32][]observe.Directory, error) {
	o := cl.Observer()
	defer o.Close()
	report, err := o.Ask(ctx, observe.Query{Nodes: true, Directories: true})
	if err != nil {
		return nil, err
	}
	dirs := map[int32][]observe.Directory{}
	for _, n := range report.Nodes {
		dirs[n.ID] = n.Directories
	}
	return dirs, nil
}
