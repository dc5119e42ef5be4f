//go:build linux && !386 && !arm

package servercmd

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestLogOutputCountsTheLinesThatItDrops(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	out := newLogOutput(w)
	const lines = 4000
	line := func(i int) string { return fmt.Sprint(i, " ", strings.Repeat("x", 100+i%7*1000)) }
	for i := range lines {
		fmt.Fprintln(out, line(i)) // nothing is read yet
	}
	if out.flush() || out.hasRoom() {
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
