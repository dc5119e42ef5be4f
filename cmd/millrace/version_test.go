package main

import (
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

func TestTheChangelogAndTheChartNameTheNextRelease(t *testing.T) {
	for _, place := range []struct{ file, prefix string }{
		{"CHANGELOG.md", "## "}, {"deploy/chart/Chart.yaml", "version: "}, {"deploy/chart/Chart.yaml", "appVersion: "},
	} {
		text, err := os.ReadFile("../../" + place.file)
		if err != nil {
			t.Fatal(err)
		}
		got := regexp.MustCompile("(?m)^" + place.prefix + ".*").FindString(string(text))
		if want := place.prefix + strings.TrimSpace(nextRelease); got != want {
			t.Errorf("%s has %q, but cmd/millrace/version.txt asks for %q", place.file, got, want)
		}
	}
}

func TestEachKindOfSourceTellsItsCommit(t *testing.T) {
	const placeholder, hash = "$Format:%h$\n", "1a2b3c4d5e6f1a2b3c4d5e6f1a2b3c4d5e6f1a2b"
	for _, c := range []struct{ name, archive, module, revision, modified, want string }{
		{"clone", placeholder, "(devel)", hash, "false", "1a2b3c4"},
		{"changed clone", placeholder, "(devel)", hash, "true", "1a2b3c4-dirty"},
		{"archive of a large repository", "76543210\n", "(devel)", "", "", "7654321"},
		{"archive in another clone", "7654321\n", "(devel)", hash, "true", "7654321"},
		{"go install of a commit", placeholder, "v0.0.0-20260102030405-1a2b3c4d5e6f", "", "", "1a2b3c4"},
		{"go install of a tag", placeholder, "v0.4.0-rc.1", "", "", ""},
		{"copy of the files", placeholder, "(devel)", "", "", ""},
	} {
		settings := []debug.BuildSetting{{Key: "vcs.revision", Value: c.revision}, {Key: "vcs.modified", Value: c.modified}}
		if got := commitOfSource(c.archive, &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: settings}); got != c.want {
			t.Errorf("%s: the commit is %q, want %q", c.name, got, c.want)
		}
	}
}
