package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/wire"
)

var version, commit string // set by the linker if make builds the binary

// nextRelease is the number of the release that this source will be.
//
//go:embed version.txt
var nextRelease string

// archive is the commit in a source archive that git has made. Elsewhere it is a placeholder.
//
//go:embed archive.txt
var archive string

// versionString returns the number of the release and the commit, such as 0.4.0+1a2b3c4. The commit
// tells builds with the same number apart in logs, metrics and the results of the bench.
func versionString() string {
	number := cmp.Or(version, strings.TrimSpace(nextRelease))
	if c := commitString(); c != "" {
		return number + "+" + c
	}
	return number
}

// commitString returns the short hash of the commit, or "" if it is unknown. It ends with -dirty if
// files were changed since the commit.
func commitString() string {
	info, _ := debug.ReadBuildInfo() // nil without information
	return cmp.Or(commit, commitOfSource(archive, cmp.Or(info, new(debug.BuildInfo))))
}

// commitOfSource finds the commit in a source archive, a clone or the version of a module. The
// archive comes first, because it may have been unpacked in a clone of another project.
func commitOfSource(archive string, info *debug.BuildInfo) string {
	const short, inPseudoVersion = 7, 12 // lengths of a hash
	if !strings.Contains(archive, "$") {
		return fmt.Sprintf("%.*s", short, strings.TrimSpace(archive)) // git chooses the length by the size of the repository
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	switch hash, parts := settings["vcs.revision"], strings.Split(info.Main.Version, "-"); {
	case len(hash) > short && settings["vcs.modified"] == "true":
		return hash[:short] + "-dirty"
	case len(hash) > short:
		return hash[:short]
	case len(parts) > 2 && len(parts[len(parts)-1]) == inPseudoVersion:
		return parts[len(parts)-1][:short]
	}
	return ""
}

// kafkaVersion is the Kafka version whose behaviour is the reference.
const kafkaVersion = "4.4"

func printVersion() error {
	_, err := fmt.Printf("millrace %s (%s, %s/%s), compatible with Kafka %s\n", versionString(), runtime.Version(), runtime.GOOS, runtime.GOARCH, kafkaVersion)
	return err
}

type versionDocument struct {
	Schema       string       `json:"schema"`
	Version      string       `json:"version"`
	Commit       string       `json:"commit"`
	Go           string       `json:"go"`
	Platform     string       `json:"platform"`
	RecordFormat int          `json:"record_format"`
	Kafka        string       `json:"kafka"`
	APIs         []apiVersion `json:"apis"`
}

type apiVersion struct {
	Key  int16  `json:"key"`
	Name string `json:"name"`
	Min  int16  `json:"min"`
	Max  int16  `json:"max"`
}

func newVersion() *cobra.Command {
	c := &cobra.Command{
		Use:     "version",
		Short:   "Print the version; with -o json also the supported APIs",
		Example: "  millrace version\n  millrace version -o json | jq '.apis'",
		Args:    cli.Needs(),
	}
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(*cobra.Command, []string) error {
		d := versionDocument{
			Schema: "millrace.version/v1", Version: versionString(), Commit: cmp.Or(strings.TrimSuffix(commitString(), "-dirty"), versionString()),
			Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, RecordFormat: 2, Kafka: kafkaVersion,
		}
		for _, api := range wire.APIs {
			d.APIs = append(d.APIs, apiVersion{api.Key, api.Name, api.Min, api.Max})
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, d)
		}
		return printVersion()
	}
	return c
}
