//go:build linux && !386 && !arm

package logoutput

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/base/loglevel"
	"github.com/millrace/millrace/internal/testing/wait"
)

func TestAnOutputCountsTheLinesThatItDrops(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	out := New(w)
	const lines = 4000
	line := func(i int) string { return fmt.Sprint(i, " ", strings.Repeat("x", 100+i%7*1000)) }
	for i := range lines {
		fmt.Fprintln(out, line(i)) // nothing is read yet
	}
	if out.Flush() || out.HasRoom() {
		t.Error("a full pipe takes lines")
	}
	in, read := bufio.NewScanner(r), 0
	for in.Scan() && in.Text() == line(read) {
		read++
	}
	if want := fmt.Sprintf(`not read in time" lines=%d`, lines-read); read < 300 || !strings.HasSuffix(in.Text(), want) {
		t.Fatalf("after %d lines comes %.200q", read, in.Text())
	}
	fmt.Fprintln(out, "again")
	if !in.Scan() || in.Text() != "again" {
		t.Errorf("the next line is %.200q", in.Text())
	}
}

func TestBulkLinesDisplaceNoOtherLine(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	out := New(w)
	log := out.Logger().With("node", 1)
	const lines = 2000 // twice the size of the queue
	go func() {
		for range lines {
			log.InfoContext(loglevel.Bulk, strings.Repeat("x", 1000))
		}
	}()
	wait.For(t, "bulk lines in the pipe", out.isBehind)
	log.Info("important")
	if !out.Flush() || !out.HasRoom() {
		t.Error("the important line would not survive the process")
	}
	in, position := bufio.NewScanner(r), -1
	for i := 0; i <= lines && in.Scan(); i++ {
		if strings.Contains(in.Text(), "dropped") {
			t.Fatal(in.Text())
		} else if strings.Contains(in.Text(), "important") {
			position = i
		}
	}
	if position < 0 || position > lines/2 {
		t.Errorf("the important line has the position %d", position)
	}
}

func TestOneQueuedLineDelaysNoBulkLine(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	out := New(w)
	out.enqueueLocked([]byte("a line for a FIFO\n"))
	if out.isBehind() {
		t.Error("the reader counts as behind")
	}
}
