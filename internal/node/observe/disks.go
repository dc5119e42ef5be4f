package observe

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/storage/iosched"
)

// SaturatedDisk is the disk of a log directory that has had a queue for most of the last seconds.
type SaturatedDisk struct {
	Node      int32      `json:"node"`
	Directory string     `json:"directory"`
	Work      []DiskWork `json:"work"` // the class with the most requests first
}

// DiskWork is the load that one class of work puts on a disk.
type DiskWork struct {
	Class          string `json:"class"`
	IOPS           int64  `json:"iops"`
	BytesPerSecond int64  `json:"bytes_per_second"`
}

// NewSaturatedDisk describes a disk that does this work in each second.
func NewSaturatedDisk(node int32, directory string, work *iosched.Stats) SaturatedDisk {
	d := SaturatedDisk{Node: node, Directory: directory}
	for class := range iosched.Classes {
		if w := work[class]; w.Requests > 0 {
			d.Work = append(d.Work, DiskWork{class.String(), w.Requests, w.Bytes})
		}
	}
	slices.SortStableFunc(d.Work, func(a, b DiskWork) int { return cmp.Compare(b.IOPS, a.IOPS) })
	return d
}

// Sentence describes the disk for an operator.
func (d SaturatedDisk) Sentence() string {
	parts := []string{fmt.Sprintf("the disk of %s on broker %d is saturated", d.Directory, d.Node)}
	for _, w := range d.Work {
		parts = append(parts, fmt.Sprintf("%s %d IOPS, %.1f MB/s", w.Class, w.IOPS, float64(w.BytesPerSecond)/1e6))
	}
	return strings.Join(parts, "; ")
}
