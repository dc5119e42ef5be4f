package schemacmd

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/client/schemareg"
)

type deleteDocument struct {
	Schema    string `json:"schema"`
	Subject   string `json:"subject"`
	Versions  []int  `json:"versions"`
	Permanent bool   `json:"permanent"`
	Deleted   bool   `json:"deleted"` // false for a plan
}

func newDelete() *cobra.Command {
	c := &cobra.Command{
		Use:   "delete SUBJECT [VERSION] [--permanent]",
		Short: "Delete a subject, or one of its versions",
		Long: `Soft-delete all versions of a subject, or one. Consumers can still read a soft-deleted schema by its id. After --permanent its
records cannot be decoded, unless another version has the same schema.

` + cli.ConsentHelp,
		Example: `  millrace schema delete orders-value 3
  millrace schema delete test-value --permanent --yes`,
		Args: cli.Needs("SUBJECT", "[VERSION]"),
	}
	flags := addFlags(c, cobra.ShellCompDirectiveNoFileComp)
	output := cli.AddOutput(c, "text", "json")
	consent := cli.AddConsent(c)
	permanent := c.Flags().Bool("permanent", false, "remove the schemas, also if they are soft-deleted")
	c.RunE = func(c *cobra.Command, args []string) error {
		number, err := versionArgument(c, args, 0)
		if err != nil {
			return err
		}
		registry, err := flags.Open(c.Context(), nil)
		if err != nil {
			return err
		}
		d := deleteDocument{Schema: "millrace.schema.delete/v1", Subject: args[0], Permanent: *permanent}
		if err := d.plan(c.Context(), registry, number); err != nil {
			return err
		}
		if number == schemareg.Latest {
			number = d.Versions[0] // a version that is added during the question must stay
		}
		if *output != "json" {
			if err := cli.PrintLine("would delete " + d.String()); err != nil {
				return err
			}
		}
		given, err := consent.Given(*output, "deleted")
		if given {
			err = registry.Delete(c.Context(), d.Subject, number, d.Permanent)
			d.Deleted = err == nil
		}
		if *output == "json" {
			if err := cli.PrintJSON(os.Stdout, d); err != nil {
				return err
			}
		} else if d.Deleted {
			return cli.PrintLine("deleted " + d.String())
		}
		return err
	}
	return c
}

// plan finds the versions that will be deleted. The number 0 stands for all.
func (d *deleteDocument) plan(ctx context.Context, registry *schemareg.Client, number int) (err error) {
	if d.Permanent && number != schemareg.Latest {
		ctx = schemareg.WithDeleted(ctx)
	}
	if number == 0 {
		d.Versions, err = registry.Versions(ctx, d.Subject)
		return err
	}
	v, err := registry.Version(ctx, d.Subject, number)
	d.Versions = []int{v.Version}
	return err
}

func (d *deleteDocument) String() string {
	text := cli.Counted(len(d.Versions), "version")
	if len(d.Versions) == 1 {
		text = fmt.Sprint("version ", d.Versions[0])
	}
	text += " of " + cli.Printable(d.Subject)
	if d.Permanent {
		text += " permanently"
	}
	return text
}
