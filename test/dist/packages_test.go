//go:build dist

package dist

import (
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// system is a minimal Debian in a folder.
type system struct{ root string }

func (s system) command(args ...string) *exec.Cmd {
	cmd := exec.Command("chroot", append([]string{s.root}, args...)...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive", "HOME=/root"}
	return cmd
}

func (s system) has(t testing.TB, want bool, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, err := os.Lstat(filepath.Join(s.root, path)); (err == nil) != want {
			t.Errorf("%s exists: %v, want %v", path, err == nil, want)
		}
	}
}

func (s system) add(t testing.TB, path, text string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(s.root, path), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = f.WriteString(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
}

// works runs the installed broker as the service does, and the demo.
func (s system) works(t testing.TB) {
	t.Helper()
	i := &image{root: s.root}
	i.Config.User = strings.TrimSpace(run(t, s.command("sh", "-c", "echo $(id -u millrace):$(id -g millrace)")))
	i.Config.WorkingDir = "/tmp"
	m := newMachine(t)
	broker := start(t, i.command(m, nil, "/usr/bin/millrace", "server", "--config", "/etc/millrace/server.properties"))
	broker.await("next +echo")
	m.sendsAndReceives(t, "127.0.0.1:9092", "orders")
	broker.stop()
	run(t, i.command(m, nil, "/usr/bin/millrace", "demo", "--input", "/usr/share/common-licenses", "--duration", "1s", "--html", ""))
}

// Each package is installed, used, upgraded and removed. Data and changed configuration stay, until
// they are purged.
func TestPackages(t *testing.T) {
	t.Parallel()
	s := system{t.TempDir()}
	suite := strings.TrimSpace(run(t, exec.Command("sh", "-c", ". /etc/os-release && echo $VERSION_CODENAME")))
	run(t, exec.Command("mmdebstrap", "--quiet", "--variant=essential", "--include=passwd", suite, s.root))
	for parent := s.root; parent != os.TempDir() && parent != "/"; parent = filepath.Dir(parent) {
		if err := os.Chmod(parent, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	deb := built(t, "millrace_*_"+runtime.GOARCH+".deb")
	rpm := built(t, "millrace-*."+map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]+".rpm")
	run(t, exec.Command("cp", deb, filepath.Join(s.root, "millrace.deb")))

	for _, p := range []struct {
		name            string
		install, remove *exec.Cmd
		upgrade         *exec.Cmd
		purge           *exec.Cmd
	}{
		{"deb", s.command("dpkg", "-i", "/millrace.deb"), s.command("dpkg", "-r", "millrace"), s.command("dpkg", "-i", "/millrace.deb"), s.command("dpkg", "-P", "millrace")},
		{"rpm", exec.Command("rpm", "--root", s.root, "-i", "--nodeps", rpm), exec.Command("rpm", "--root", s.root, "-e", "millrace"),
			exec.Command("rpm", "--root", s.root, "-U", "--nodeps", "--replacepkgs", rpm), nil},
	} {
		t.Run(p.name, func(t *testing.T) {
			run(t, p.install)
			s.has(t, true, "usr/bin/millrace", "usr/share/man/man1/millrace-server.1.gz", "usr/share/bash-completion/completions/millrace", "var/lib/millrace", "etc/millrace/server.properties")
			run(t, exec.Command("sh", "-c", "cp /usr/lib/systemd/system/*.target "+s.root+"/usr/lib/systemd/system/")) // this Debian has no systemd
			unit := exec.Command("systemd-analyze", "verify", "--man=no", "--root="+s.root, "millrace.service")
			if out := run(t, unit); strings.Contains(out, "millrace.service:") {
				t.Errorf("systemd-analyze verify: %s", out)
			}
			s.works(t)

			s.add(t, "etc/millrace/server.properties", "num.partitions=7\n")
			run(t, p.upgrade)
			if text, err := os.ReadFile(filepath.Join(s.root, "etc/millrace/server.properties")); err != nil || !strings.HasSuffix(string(text), "num.partitions=7\n") {
				t.Errorf("an upgrade has changed the configuration: %v\n%s", err, text)
			}
			run(t, p.remove)
			s.has(t, false, "usr/bin/millrace", "usr/lib/systemd/system/millrace.service")
			s.has(t, true, "var/lib/millrace/meta.properties")
			if p.purge != nil {
				run(t, p.purge)
				s.has(t, false, "var/lib/millrace", "etc/millrace")
			}
		})
	}
}

// The archive needs no installation.
func TestArchiveRunsWhereItIsUnpacked(t *testing.T) {
	t.Parallel()
	dir, m := t.TempDir(), newMachine(t)
	run(t, exec.Command("tar", "-C", dir, "-xf", built(t, "millrace-linux-"+runtime.GOARCH+".tar.gz")))
	command := func(args ...string) *exec.Cmd {
		cmd := m.command(append([]string{"./millrace"}, args...)...)
		cmd.Dir = filepath.Join(dir, "millrace")
		return cmd
	}
	broker := start(t, command("server"))
	broker.await("next +echo")
	m.sendsAndReceives(t, "127.0.0.1:9092", "orders")
	broker.stop()
	run(t, command("demo", "--input", "licenses.txt", "--duration", "1s", "--html", ""))
}

// All files for an architecture contain a static binary for it.
func TestBinariesAreStatic(t *testing.T) {
	for arch, machine := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		dir := t.TempDir()
		run(t, exec.Command("tar", "-C", dir, "-xf", built(t, "millrace-linux-"+arch+".tar.gz")))
		f, err := elf.Open(filepath.Join(dir, "millrace", "millrace"))
		if err != nil {
			t.Fatal(err)
		}
		if libraries, _ := f.ImportedLibraries(); f.Machine != machine || len(libraries) != 0 {
			t.Errorf("%s: the binary is for %v and needs %q", arch, f.Machine, libraries)
		}
		f.Close()
		for _, kind := range []string{"image", "testcontainers"} {
			image := load(t, "millrace-"+kind+"-"+arch+".tar")
			if f, err = elf.Open(image.root + "/millrace"); err != nil {
				t.Fatal(err)
			}
			if f.Machine != machine {
				t.Errorf("%s: the binary in the image is for %v", arch, f.Machine)
			}
			f.Close()
		}
	}
	run(t, exec.Command("sh", "-c", "cd "+folder+" && sha256sum --check --quiet SHA256SUMS"))
}
