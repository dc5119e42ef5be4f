package main

import (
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

var version = "unknown" // set by the linker

// archive is the text `VERSION COMMIT` in a source archive that git has made. In a clone it is the
// format of that text. The version is missing if there is no tag.
//
//go:embed archive.txt
var archive string

// versionString returns the version of the linker, else that of the module, else that of the source
// archive. Without any tag it is the commit.
func versionString() string {
	if version != "unknown" {
		return version
	}
	const unversioned = "(devel)"
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != unversioned {
		return info.Main.Version
	}
	if words := archived(); len(words) > 0 {
		return words[0]
	}
	return unversioned
}

// archived returns the words of archive, or none in a clone.
func archived() []string {
	if strings.Contains(archive, "$") {
		return nil
	}
	return strings.Fields(archive)
}

// commitString returns the commit in the same form as `git rev-parse --short`, or the version if
// the commit is unknown.
func commitString() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && len(s.Value) > 7 {
				return s.Value[:7]
			}
		}
	}
	if words := archived(); len(words) > 0 {
		return words[len(words)-1]
	}
	return versionString()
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
			Schema: "millrace.version/v1", Version: versionString(), Commit: commitString(), Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
			RecordFormat: 2, Kafka: kafkaVersion,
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
