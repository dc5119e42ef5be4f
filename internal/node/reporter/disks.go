package reporter

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/storage/iosched"
)

// NewSaturatedDisk describes a disk that does this work in each second.
func NewSaturatedDisk(node int32, directory string, work *iosched.Stats) observe.SaturatedDisk {
	d := observe.SaturatedDisk{Node: node, Directory: directory}
	for class := range iosched.Classes {
		if w := work[class]; w.Requests > 0 {
			d.Work = append(d.Work, observe.DiskWork{Class: class.String(), IOPS: w.Requests, BytesPerSecond: w.Bytes})
		}
	}
	slices.SortStableFunc(d.Work, func(a, b observe.DiskWork) int { return cmp.Compare(b.IOPS, a.IOPS) })
	return d
}
