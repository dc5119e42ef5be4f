package images

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// OwnVolume is the data directory of Millrace's image.
const OwnVolume = "/var/lib/millrace"

// usualVolumes has the data directories of other images, each with the places where Compose files
// mount a volume for it.
var usualVolumes = []struct {
	dir    string
	mounts []string
}{
	{"/var/lib/kafka/data", []string{"/var/lib/kafka/data", "/var/lib/kafka"}},
	{"/bitnami/kafka/data", []string{"/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"}},
	{"/tmp/kraft-combined-logs", []string{"/tmp/kraft-combined-logs"}},
	{"/tmp/kafka-logs", []string{"/tmp/kafka-logs"}},
}

// UsualVolume returns one of the usualVolumes that is mounted, or "". It prefers one with data.
func (e Environment) UsualVolume(mounts []string) (dir string) {
	for _, v := range usualVolumes {
		if !slices.ContainsFunc(v.mounts, func(at string) bool { return slices.Contains(mounts, at) }) {
			continue
		}
		if HasData(e.Path(v.dir)) {
			return v.dir
		}
		dir = cmp.Or(dir, v.dir)
	}
	return dir
}

// WritableMounts returns the mount points of the container without its root. The fifth field of a
// line in mountinfo is the mount point, and the sixth begins with rw or ro.
func (e Environment) WritableMounts() (points []string) {
	text, _ := os.ReadFile(e.Path("/proc/self/mountinfo")) // without the file no volume is known
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 5 && f[4] != "/" && strings.HasPrefix(f[5], "rw") {
			points = append(points, f[4])
		}
	}
	return points
}

// IsBelow reports whether a directory is in one of the mounts.
func IsBelow(dir string, mounts []string) bool {
	return slices.ContainsFunc(mounts, func(at string) bool { return strings.HasPrefix(dir+"/", at+"/") })
}

// HasData reports whether a directory has other entries than those of a new file system.
func HasData(dir string) bool {
	entries, _ := os.ReadDir(dir) // the start reports a directory that cannot be read
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" && e.Name()[0] != '.' })
}
