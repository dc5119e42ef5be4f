//go:build dist

package dist

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// tagged returns a bare clone of this repository whose last commit has a tag.
func tagged(t testing.TB, tag string) string {
	t.Helper()
	if _, err := os.Stat("../../.git"); err != nil {
		t.Skip("the test needs a clone, and this is a source archive")
	}
	bare := filepath.Join(t.TempDir(), "millrace.git")
	run(t, exec.Command("git", "clone", "--quiet", "--bare", "--no-tags", "../..", bare))
	run(t, exec.Command("git", "-C", bare, "tag", tag, "HEAD"))
	return bare
}

// nextRelease returns the number that each build of this source prints.
func nextRelease(t testing.TB) string {
	return strings.TrimSpace(run(t, exec.Command("git", "show", "HEAD:cmd/millrace/version.txt")))
}

// `go install` builds a tagged version outside of any clone. Its demo and its broker work.
func TestGoInstallOfATag(t *testing.T) {
	t.Parallel()
	bare, home := tagged(t, "v0.98.0"), t.TempDir()
	config := "[url \"file://" + bare + "\"]\n\tinsteadOf = https://github.com/millrace/millrace\n[safe]\n\tdirectory = *\n"
	if err := os.WriteFile(filepath.Join(home, ".gitconfig"), []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	settings := strings.Fields(run(t, exec.Command("go", "env", "GOENV", "GOCACHE"))) // where modules come from, and compiled packages of others
	install := exec.Command("go", "install", "github.com/millrace/millrace/cmd/millrace@v0.98.0")
	install.Dir = home
	install.Env = []string{"HOME=" + home, "PATH=" + os.Getenv("PATH"), "GOENV=" + settings[0], "GOCACHE=" + settings[1], "GOPATH=" + home + "/go", "GOPRIVATE=github.com/millrace/*",
		"GOFLAGS=-trimpath -modcacherw", "CGO_ENABLED=0"}
	for _, name := range []string{"GOPROXY", "GOSUMDB", "GONOSUMDB", "GOTOOLCHAIN", "SSL_CERT_FILE"} {
		if value := os.Getenv(name); value != "" {
			install.Env = append(install.Env, name+"="+value)
		}
	}
	run(t, install)

	binary := filepath.Join(home, "go", "bin", "millrace")
	if got := run(t, exec.Command(binary, "version")); !strings.HasPrefix(got, "millrace "+nextRelease(t)+" ") {
		t.Errorf("the version is %s", got)
	}
	m := newMachine(t)
	demo := m.command(binary, "demo", "--input", filepath.Join(home, "go", "pkg", "mod", "github.com", "spf13"), "--duration", "1s", "--html", "")
	demo.Dir = home
	run(t, demo)
	server := m.command(binary, "server")
	server.Dir = home
	broker := start(t, server)
	broker.await("next +echo")
	m.sendsAndReceives(t, "127.0.0.1:9092", "orders")
	broker.stop()
}

// A source archive without .git knows its version and its commit, and `make install` respects DESTDIR.
func TestSourceArchiveIsInstalled(t *testing.T) {
	t.Parallel()
	bare := tagged(t, "v0.97.0")
	dir := t.TempDir()
	to := t.TempDir()
	run(t, exec.Command("sh", "-ec", "git -C "+bare+" archive v0.97.0 | tar -x -C "+dir))
	install := exec.Command("make", "-C", dir, "install", "DESTDIR="+to, "PREFIX=/usr")
	install.Env = append(os.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(dir))
	run(t, install)
	want := "millrace " + nextRelease(t) + "+" + run(t, exec.Command("git", "rev-parse", "HEAD"))[:7]
	if got := run(t, exec.Command(filepath.Join(to, "usr/bin/millrace"), "version")); !strings.HasPrefix(got, want) {
		t.Errorf("the version is %s", got)
	}
	for _, path := range []string{"usr/share/man/man1/millrace.1.gz", "usr/share/bash-completion/completions/millrace"} {
		if _, err := os.Stat(filepath.Join(to, path)); err != nil {
			t.Error(err)
		}
	}
}
