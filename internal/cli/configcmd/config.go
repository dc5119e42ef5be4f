// Package configcmd has the commands config and topic alter, which show and change settings.
package configcmd

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

// New returns the command config.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "config",
		Short: "Show, change and compare settings of topics, brokers and groups",
		Example: `  millrace config get topic/orders
  millrace config set topic/orders retention.ms=3600000
  millrace config diff broker/1`,
	}, newGet(), newSet(), newDiff())
}

func newGet() *cobra.Command {
	c := &cobra.Command{
		Use:   "get RESOURCE [SETTING...] [--all]",
		Short: "Show settings",
		Long: resourceHelp + `

Without SETTING the command shows the settings that are not default; --all shows all of them. -o properties prints key=value lines.
-o value prints only the values.`,
		Example: `  millrace config get topic/orders
  millrace config get topic/orders retention.ms -o value
  millrace config get broker/1 --all -o json | jq -r '.settings[].name'`,
		Args:              cli.Needs("RESOURCE", "[SETTING...]"),
		ValidArgsFunction: connect.Complete(resourceThenSettings("")),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json", "properties", "value")
	all := c.Flags().Bool("all", false, "include settings with default values")
	c.RunE = func(c *cobra.Command, args []string) error {
		r, err := parseResource(c, args[0])
		if err != nil {
			return err
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		settings, err := cl.Settings(c.Context(), r)
		if err != nil {
			return err
		}
		document := settingsDocument{"millrace.config.get/v1", r.String(), []client.Setting{}}
		for _, name := range args[1:] {
			s, err := findSetting(r, settings, name)
			if err != nil {
				return err
			}
			document.Settings = append(document.Settings, *s)
		}
		for _, s := range settings {
			if len(args) == 1 && (*all || s.Own()) {
				document.Settings = append(document.Settings, s)
			}
		}
		return document.print(*output)
	}
	return c
}

type settingsDocument struct {
	Schema   string           `json:"schema"`
	Resource string           `json:"resource"`
	Settings []client.Setting `json:"settings"`
}

func (d settingsDocument) print(output string) error {
	switch output {
	case "json":
		return cli.PrintJSON(os.Stdout, d)
	case "properties", "value":
		for _, s := range d.Settings {
			line := client.OrEmpty(s.Value)
			if output == "properties" {
				if s.Value == nil {
					continue
				}
				line = s.Name + "=" + line
			}
			if err := cli.PrintLine(line); err != nil {
				return err
			}
		}
		return nil
	}
	rows := [][]string{{"SETTING", "VALUE", "FROM", "READ-ONLY"}}
	for _, s := range d.Settings {
		readOnly := ""
		if s.ReadOnly {
			readOnly = "yes"
		}
		rows = append(rows, []string{s.Name, s.Display(), s.From(), readOnly})
	}
	if len(rows) == 1 {
		cli.Tell("all settings of %s have their defaults; --all shows them", cli.Printable(d.Resource))
		if cli.TerminalWidth(os.Stdout) > 0 {
			return nil // a program always gets the heading
		}
	}
	return cli.PrintTable(os.Stdout, rows)
}

func findSetting(r client.Resource, settings []client.Setting, name string) (*client.Setting, error) {
	var names []string
	for i, s := range settings {
		if s.Name == name {
			return &settings[i], nil
		}
		names = append(names, s.Name)
	}
	return nil, cli.NewFailure(cli.ExitFailed, "unknown_setting", fmt.Sprintf("setting %[2]q of %[1]s does not exist", r, name),
		cli.DidYouMean(name, names, fmt.Sprintf("millrace config get %s --all shows all settings", r)))
}

const resourceHelp = `RESOURCE is topic/NAME, broker/ID, brokers (the defaults for all brokers), group/NAME, client-metrics/NAME or broker-logger/ID.`

// parseResource returns the resource of an argument, or a usage error.
func parseResource(c *cobra.Command, arg string) (client.Resource, error) {
	r, err := client.ParseResource(arg)
	if err == nil {
		return r, nil
	}
	f := cli.Usage(c, err)
	if arg != "" && !strings.Contains(arg, "/") {
		f.Hint = "did you mean topic/" + arg + "?"
	}
	return r, f
}
