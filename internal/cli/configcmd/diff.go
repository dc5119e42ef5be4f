package configcmd

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
)

type (
	difference struct {
		Name  string  `json:"name"`
		A     *string `json:"a"` // value of the first resource
		B     *string `json:"b"` // value of the second resource, or the default
		From  string  `json:"source_a"`
		FromB string  `json:"source_b"`
	}
	differences struct {
		Schema      string       `json:"schema"`
		A           string       `json:"a"`
		B           string       `json:"b"`
		Differences []difference `json:"differences"`
	}
)

func newDiff() *cobra.Command {
	c := &cobra.Command{
		Use:   "diff RESOURCE [RESOURCE]",
		Short: "Show how settings differ from their defaults, or between two resources",
		Long:  resourceHelp + "\n\nSecrets are left out, because the broker does not return them.",
		Example: `  millrace config diff topic/orders
  millrace config diff topic/orders topic/payments
  millrace config diff broker/1 broker/2 -o json | jq '.differences | length'`,
		Args:              cli.Needs("RESOURCE", "[RESOURCE]"),
		ValidArgsFunction: connect.Complete(everyResource),
	}
	flags := connect.AddFlags(c, 15*time.Second)
	output := cli.AddOutput(c, "table", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		var resources []client.Resource
		for _, arg := range args {
			r, err := parseResource(c, arg)
			if err != nil {
				return err
			}
			resources = append(resources, r)
		}
		if len(resources) == 2 && resources[0].Kind != resources[1].Kind {
			return cli.Usage(c, fmt.Errorf("%s and %s are resources of different kinds and cannot be compared", resources[0], resources[1]))
		}
		cl, err := flags.Dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		var all [2][]client.Setting
		for i, r := range resources {
			if all[i], err = cl.Settings(c.Context(), r); err != nil {
				f := *cli.Explain(err)
				if other := resources[len(resources)-1-i]; f.Code == "broker_away" && other != r {
					f.Hint = fmt.Sprintf("run millrace config diff %s for the other one", other)
				}
				return &f
			}
		}
		document := differences{"millrace.config.diff/v1", resources[0].String(), "default", fromDefaults(all[0])}
		if len(resources) == 2 {
			document.B, document.Differences = resources[1].String(), between(all[0], all[1])
		}
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, document)
		}
		rows := [][]string{{"SETTING", "VALUE", "DEFAULT", "FROM"}}
		if len(resources) == 2 {
			rows[0] = []string{"SETTING", document.A, document.B}
		}
		for _, d := range document.Differences {
			row := []string{d.Name, client.DisplayValue(d.A, false), client.DisplayValue(d.B, false)}
			if len(resources) == 1 {
				row = append(row, d.From)
			}
			rows = append(rows, row)
		}
		if len(rows) == 1 {
			cli.Tell("no differences")
			return nil
		}
		return cli.PrintTable(os.Stdout, rows)
	}
	return c
}

func equal(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) }

// fromDefaults returns the settings whose value differs from the default.
func fromDefaults(settings []client.Setting) []difference {
	list := []difference{}
	for _, s := range settings {
		if s.Own() && !s.Sensitive && !equal(s.Value, s.Default) {
			list = append(list, difference{s.Name, s.Value, s.Default, s.From(), "default"})
		}
	}
	return list
}

// between returns the settings that differ between two resources, and those that only one of them
// has.
func between(a, b []client.Setting) []difference {
	list := []difference{}
	others := map[string]client.Setting{}
	for _, s := range b {
		others[s.Name] = s
	}
	for _, s := range a {
		other := others[s.Name]
		delete(others, s.Name)
		if !s.Sensitive && !other.Sensitive && !equal(s.Value, other.Value) {
			list = append(list, difference{s.Name, s.Value, other.Value, s.From(), other.From()})
		}
	}
	for _, other := range others {
		if !other.Sensitive && other.Value != nil {
			list = append(list, difference{other.Name, nil, other.Value, "", other.From()})
		}
	}
	slices.SortFunc(list, func(a, b difference) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
