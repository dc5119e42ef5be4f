package host

import (
	"os"
	"path/filepath"
	"strconv"
)

// DataDir returns the data directory of the first process that has one. Kafka and Millrace keep a
// file .lock open in it. It returns "" if there is none or if the directory is not visible to this
// process.
func DataDir(pids []int) string {
	for _, pid := range pids {
		dir := "/proc/" + strconv.Itoa(pid) + "/fd/"
		files, _ := os.ReadDir(dir)
		for _, f := range files {
			if to, err := os.Readlink(dir + f.Name()); err == nil && filepath.Base(to) == ".lock" {
				// the path of a container's file does not exist here
				if _, err := os.Stat(to); err == nil {
					return filepath.Dir(to)
				}
			}
		}
	}
	return ""
}
