package broker

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/node/cordon"
	"github.com/millrace/millrace/internal/node/observe"
)

// reportDirectories lists the log directories, and that of the metadata log. It reads the disks.
func (v View) reportDirectories() (all []observe.Directory) {
	for _, dir := range v.n.disks.All {
		d := observe.Directory{Path: cordon.Absolute(dir.Path()), Metadata: dir == v.n.disks.Metadata}
		if entries, err := v.n.options.FS.ReadDir(dir.Path()); err != nil {
			d.Unread = true
		} else {
			d.Departures, d.Strays = v.n.mover.Departures(dir), v.countStrays(dir)
			for _, e := range entries {
				switch name := e.Name(); {
				case e.IsDir() && strings.HasSuffix(name, "-stray"):
					d.Strays++
				case !e.IsDir():
					d.Journal = d.Journal || strings.HasPrefix(name, "millrace-journal-")
					d.Certificates = d.Certificates || strings.HasPrefix(name, engine.SecurePrefix)
				}
			}
		}
		all = append(all, d)
	}
	return all
}

func (v View) countStrays(dir *engine.Dir) (count int) {
	for _, d := range dir.Partitions() {
		if p := v.n.table.Lookup(d.Topic, d.Partition); p == nil || p.Log().Dir() != dir {
			count++
		}
	}
	return count
}

// reportRefusals lists the recent refusals of the log directories, which often have the same one.
func (v View) reportRefusals() (all []observe.Refusal) {
	for _, dir := range v.n.disks.All {
		if r := dir.RecentRefusal(); r != nil {
			all = append(all, observe.Refusal{Cause: r.Cause, Remedy: r.Remedy})
		}
	}
	return slices.Compact(all)
}
