package config

import (
	"slices"

	"github.com/millrace/millrace/internal/config/images"
)

// chooseDataDir puts the data into a volume that is mounted at the path of another image. Data
// outside of it would be lost with the container. Data in images.OwnVolume stays in use.
func (l *loader) chooseDataDir() {
	mounts := l.env.WritableMounts()
	volume := l.env.UsualVolume(mounts)
	if single, set := l.set["log.dir"]; set && l.set["log.dirs"].source == Default {
		// The images of Confluent and Bitnami always set log.dirs, which is stronger. Their users
		// take KAFKA_LOG_DIR for the directory of the log files.
		if volume == "" && images.IsBelow(single.text, mounts) && !images.HasData(l.env.Path(images.OwnVolume)) {
			l.set["log.dirs"] = single
		} else {
			l.warn("%s: log.dir has no effect in this container; set log.dirs", single.where)
		}
	}
	asked := l.set["log.dirs"]
	dirs := splitList(asked.text)
	switch {
	case asked.source == Default && volume == "":
	case asked.source == Default && images.HasData(l.env.Path(images.OwnVolume)):
		l.warn("the volume for %s is not used, because %s has data; to use it, stop the container and move the data there", volume, images.OwnVolume)
	case asked.source == Default:
		l.set["log.dirs"] = value{volume, "", Default}
	case images.IsBitnamiName(asked.where) && images.HasData(l.env.Path(images.OwnVolume)) && !slices.Contains(dirs, images.OwnVolume) &&
		!slices.ContainsFunc(dirs, func(dir string) bool { return images.HasData(l.env.Path(dir)) }):
		// A release that did not read Bitnami's variables has written the data.
		l.warn("%s has no effect, because %s has data; to use it, stop the container and move the data there", asked.where, images.OwnVolume)
		l.set["log.dirs"] = value{images.OwnVolume, "", Default}
	case volume != "" && !slices.ContainsFunc(dirs, func(dir string) bool { return images.IsBelow(dir, mounts) }):
		l.warn("%s: log.dirs is not in a volume, so the data is lost with the container; set it to %s, which is in one", asked.where, volume)
	}
}
