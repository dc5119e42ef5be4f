package config

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

// ownVolume is the data directory of Millrace's image.
const ownVolume = "/var/lib/millrace"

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

// chooseDataDir puts the data into a volume that is mounted at the path of another image. Data
// outside of it would be lost with the container. Data in ownVolume stays in use.
func (l *loader) chooseDataDir() {
	mounts := l.env.writableMounts()
	volume := l.env.usualVolume(mounts)
	if single, set := l.set["log.dir"]; set && l.set["log.dirs"].source == Default {
		// The images of Confluent and Bitnami always set log.dirs, which is stronger. Their users
		// take KAFKA_LOG_DIR for the directory of the log files.
		if volume == "" && isBelow(single.text, mounts) && !hasData(l.env.path(ownVolume)) {
			l.set["log.dirs"] = single
		} else {
			l.warn("%s: log.dir has no effect in this container; set log.dirs", single.where)
		}
	}
	asked := l.set["log.dirs"]
	dirs := splitList(asked.text)
	switch {
	case asked.source == Default && volume == "":
	case asked.source == Default && hasData(l.env.path(ownVolume)):
		l.warn("the volume for %s is not used, because %s has data; to use it, stop the container and move the data there", volume, ownVolume)
	case asked.source == Default:
		l.set["log.dirs"] = value{volume, "", Default}
	case isBitnamiName(asked.where) && hasData(l.env.path(ownVolume)) && !slices.Contains(dirs, ownVolume) &&
		!slices.ContainsFunc(dirs, func(dir string) bool { return hasData(l.env.path(dir)) }):
		// A release that did not read Bitnami's variables has written the data.
		l.warn("%s has no effect, because %s has data; to use it, stop the container and move the data there", asked.where, ownVolume)
		l.set["log.dirs"] = value{ownVolume, "", Default}
	case volume != "" && !slices.ContainsFunc(dirs, func(dir string) bool { return isBelow(dir, mounts) }):
		l.warn("%s: log.dirs is not in a volume, so the data is lost with the container; set it to %s, which is in one", asked.where, volume)
	}
}

// usualVolume returns one of the usualVolumes that is mounted, or "". It prefers one with data.
func (e environment) usualVolume(mounts []string) (dir string) {
	for _, v := range usualVolumes {
		if !slices.ContainsFunc(v.mounts, func(at string) bool { return slices.Contains(mounts, at) }) {
			continue
		}
		if hasData(e.path(v.dir)) {
			return v.dir
		}
		dir = cmp.Or(dir, v.dir)
	}
	return dir
}

// writableMounts returns the mount points of the container without its root. The fifth field of a
// line in mountinfo is the mount point, and the sixth begins with rw or ro.
func (e environment) writableMounts() (points []string) {
	text, _ := os.ReadFile(e.path("/proc/self/mountinfo")) // without the file no volume is known
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 5 && f[4] != "/" && strings.HasPrefix(f[5], "rw") {
			points = append(points, f[4])
		}
	}
	return points
}

// isBelow reports whether a directory is in one of the mounts.
func isBelow(dir string, mounts []string) bool {
	return slices.ContainsFunc(mounts, func(at string) bool { return strings.HasPrefix(dir+"/", at+"/") })
}

// hasData reports whether a directory has other entries than those of a new file system.
func hasData(dir string) bool {
	entries, _ := os.ReadDir(dir) // the start reports a directory that cannot be read
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" && e.Name()[0] != '.' })
}
