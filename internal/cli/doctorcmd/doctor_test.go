//go:build linux && !386 && !arm

package doctorcmd

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestDoctorFitsTheTerminal(t *testing.T) {
	c := check{"automatic topics", doubtful, "auto.create.topics.enable is true (broker 1, 2): a typing error in a name creates a topic", "millrace topic create makes topics"}
	want := `warn  automatic topics       auto.create.topics.enable is true (broker 1, 2): a
                             typing error in a name creates a topic
                             -> millrace topic create makes topics`
	if got := c.line(80, ""); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := c.line(0, ""); strings.Contains(got, "\n") {
		t.Errorf("to a program: %s", got)
	}
}

func TestDoctorFindsTheDirectoriesOfARunningBroker(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	lock, err := os.Create(filepath.Join(dir, ".lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if got := dataDirsHere(brokerHere([]string{listener.Addr().String()})); !slices.Equal(got, []string{dir}) {
		t.Errorf("%v, want %s", got, dir)
	}
}
