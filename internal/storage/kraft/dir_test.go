package kraft

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A directory that Millrace cannot read is refused, and the error gives the reason.
func TestRefusals(t *testing.T) {
	write := func(name, content string) func(t *testing.T, dir string) {
		return func(t *testing.T, dir string) {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	remove := func(name string) func(t *testing.T, dir string) {
		return func(t *testing.T, dir string) {
			if err := os.Remove(filepath.Join(dir, name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	const unclean = "-" // the directory is accepted, and its logs may be incomplete
	for _, c := range []struct {
		name   string
		change func(t *testing.T, dir string)
		// want is a part of the error, or "" if the directory is accepted.
		want string
	}{
		{"as it was left", func(*testing.T, string) {}, ""},
		{"a lock that nobody has", write(".lock", ""), ""},
		{"not a log directory", remove("meta.properties"), "no log directory"},
		{"migrated from ZooKeeper", write("meta.properties", "version=0\r\nbroker.id=1\r\ncluster.id=x\r\n"), ""},
		{"with a line that is no setting", write("meta.properties", "=\nversion=1\nnode.id=1\ncluster.id=x\n"), ""},
		{"of a later time", write("meta.properties", "version=3\nnode.id=1\ncluster.id=x\n"), "only 0 to 2 are known"},
		{"with a journal of Millrace", write("meta.properties", "version=2\nnode.id=1\ncluster.id=x\n"), "start `millrace server` on it once"},
		{"without a node", write("meta.properties", "version=1\ncluster.id=x\n"), "no node.id"},
		{"after a crash", remove(CleanName), unclean},
		{"a metadata.log.dir of its own", func(t *testing.T, dir string) {
			remove(CleanName)(t, dir)
			for _, name := range []string{"recovery-point", "log-start", "replication", "cleaner"} {
				remove(name+"-offset-checkpoint")(t, dir)
			}
			partitions, err := filepath.Glob(filepath.Join(dir, "*-[0-9]"))
			for _, folder := range partitions {
				if filepath.Base(folder) != DirName {
					err = errors.Join(err, os.RemoveAll(folder))
				}
			}
			if err != nil || len(partitions) == 0 {
				t.Fatal(partitions, err)
			}
		}, ""},
		{"after a crash before the first checkpoint", func(t *testing.T, dir string) {
			remove(CleanName)(t, dir)
			for _, name := range []string{"recovery-point", "log-start", "replication", "cleaner"} {
				remove(name+"-offset-checkpoint")(t, dir)
			}
		}, unclean},
		{"Millrace's", write(CleanName, `{"version":0,"brokerEpoch":-1,"millrace":3}`), "last used by Millrace"},
		{"in use", func(t *testing.T, dir string) {
			f, err := os.Create(filepath.Join(dir, ".lock"))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = f.Close() })
			// as Java does
			if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
				t.Fatal(err)
			}
		}, "in use"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := kafkaDir(t)
			c.change(t, dir)
			d, err := Open(dir)
			if err == nil {
				defer func() { _ = d.Close() }()
				if d.Clean != (c.want == "") {
					t.Errorf("clean is %v", d.Clean)
				}
			}
			if c.want == unclean && err == nil {
				return
			}
			if (c.want == "" && err != nil) || (c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want))) {
				t.Fatalf("%v, want %q", err, c.want)
			}
		})
	}
}
