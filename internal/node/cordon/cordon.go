// Package cordon knows which log directories of this node take no new replicas (KIP-1066).
//
// The setting cordoned.log.dirs names them by their paths, in the configuration file or at run time.
// Only this node can resolve a path, so it reports the IDs of the directories to the controller.
package cordon

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
	"github.com/millrace/millrace/wire"
)

// Options names the log directories of a node.
type Options struct {
	NodeID   int32
	Config   *config.Config
	FS       vfs.FS
	Dirs     engine.Dirs
	NotFound []string // entries of log.dirs that could not be opened
}

// Dirs has the cordons of one node. Any goroutine may call its methods.
type Dirs struct {
	o     Options
	paths []string // paths of Options.Dirs, followed by Options.NotFound
	state atomic.Pointer[state]
}

// state is the result of one value of the setting. It is immutable.
type state struct {
	dynamic  *string  // the value in the cluster image; nil: the file applies
	cordoned []string // elements of paths
	unknown  []string // entries that name no log directory
	ids      []wire.UUID
}

// New returns the cordons of the configuration file. An entry that names no log directory is an
// error, as in Kafka.
func New(o Options) (*Dirs, error) {
	c := &Dirs{o: o}
	for _, d := range o.Dirs {
		c.paths = append(c.paths, d.Path())
	}
	c.paths = append(c.paths, o.NotFound...)
	s := c.resolve(nil)
	if len(s.unknown) > 0 {
		return nil, fmt.Errorf("%s names %s, which is not in log.dirs (%s): remove the entry, or correct its path",
			meta.CordonSetting, s.unknown[0], strings.Join(c.paths, ","))
	}
	c.state.Store(s)
	return c, nil
}

// Apply takes an image whose settings the configuration has. It reports whether the setting has
// changed.
func (c *Dirs) Apply(im *meta.Image) bool {
	dynamic := im.DynamicCordon(c.o.NodeID)
	if meta.SameCordon(dynamic, c.state.Load().dynamic) {
		return false
	}
	c.state.Store(c.resolve(dynamic))
	return true
}

func (c *Dirs) resolve(dynamic *string) *state {
	s := &state{dynamic: dynamic}
	for _, entry := range c.o.Config.List(meta.CordonSetting) {
		if entry == meta.AllDirectories {
			s.cordoned = slices.Clone(c.paths)
		} else if path := c.find(entry); path != "" {
			s.cordoned = append(s.cordoned, path)
		} else {
			s.unknown = append(s.unknown, entry)
		}
	}
	for _, d := range c.o.Dirs {
		if slices.Contains(s.cordoned, d.Path()) {
			s.ids = append(s.ids, d.ID())
		}
	}
	return s
}

// find returns the entry of log.dirs to which a path leads, or "". It reads the file system only for
// a path that is spelled in another way, such as a link.
func (c *Dirs) find(path string) string {
	wanted := Absolute(path)
	if i := slices.IndexFunc(c.paths, func(own string) bool { return Absolute(own) == wanted }); i >= 0 {
		return c.paths[i]
	}
	info, err := c.o.FS.Stat(path)
	if err != nil {
		return ""
	}
	for _, own := range c.paths {
		if other, err := c.o.FS.Stat(own); err == nil && os.SameFile(info, other) {
			return own
		}
	}
	return ""
}

// Absolute returns the name by which clients know a log directory.
func Absolute(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		return absolute
	}
	return path
}

// Has reports whether an entry of log.dirs is cordoned.
func (c *Dirs) Has(path string) bool { return slices.Contains(c.state.Load().cordoned, path) }

// Report returns the cordons for the controller, without the incarnation of the broker.
func (c *Dirs) Report() meta.CordonReport {
	s := c.state.Load()
	return meta.CordonReport{Broker: c.o.NodeID, Setting: s.dynamic, Directories: s.ids}
}

// Check returns an error with Kafka's wording if a change adds an entry that names no log directory.
// Earlier entries may stay, because their directory may have left log.dirs since.
func (c *Dirs) Check(before, after *config.Config) error {
	known := map[string]bool{meta.AllDirectories: true}
	for _, entry := range before.List(meta.CordonSetting) {
		known[entry] = true
	}
	missing := slices.DeleteFunc(after.List(meta.CordonSetting), func(entry string) bool { return known[entry] || c.find(entry) != "" })
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("requirement failed: All entries in %s must be present in log.dirs or log.dir. Missing entries : %s",
		meta.CordonSetting, strings.Join(missing, ", "))
}

// Warn logs the parts of the setting that lack their full effect. It is called at the end of a start.
func (c *Dirs) Warn(im *meta.Image, log *slog.Logger) {
	s := c.state.Load()
	for _, entry := range s.unknown {
		log.Warn("an entry of cordoned.log.dirs names no log directory, and has no effect", "entry", entry,
			"remedy", fmt.Sprintf("millrace cluster disk uncordon %d '%s'", c.o.NodeID, entry))
	}
	if _, ok := meta.NeedLevel(im, meta.CordonLevel); !ok && s.dynamic == nil && len(s.ids) == len(c.o.Dirs) {
		log.Warn("the configuration file cordons all log directories, but this broker gets new replicas until all nodes are upgraded",
			"remedy", fmt.Sprintf("millrace config set broker/%d 'cordoned.log.dirs=*'", c.o.NodeID))
	}
}
