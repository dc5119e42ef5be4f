package schemacmd

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/schemafile"
	"github.com/millrace/millrace/internal/client/schemareg"
)

const fileHelp = `FILE has Avro (.avsc), Protobuf (.proto) or JSON Schema, and - is stdin. Without one of these extensions the content decides the type.

An import of Protobuf is searched beside FILE and in the directories above it, and belongs to the subject with the name of the import. A $ref
of JSON Schema is relative to the file that has it, and the subject is the path from FILE. --reference names any other subject, by default with
its latest version. NAME is the full name of an Avro type, the path of an import, or the URL of a $ref.`

// fileFlags are the flags of the commands that send a file.
type fileFlags struct {
	registry   *connect.RegistryFlags
	kind       string
	references []string
	normalize  bool
}

func addFileFlags(c *cobra.Command) *fileFlags {
	f := &fileFlags{registry: addFlags(c, cobra.ShellCompDirectiveDefault)}
	c.Flags().StringVar(&f.kind, "type", "", "avro, protobuf or json (default: by the name or the content of FILE)")
	c.Flags().StringArrayVarP(&f.references, "reference", "r", nil, "schema to which FILE refers, `NAME=SUBJECT[:VERSION]`; repeatable")
	c.Flags().BoolVar(&f.normalize, "normalize", false, "let the registry normalize the schema, so that the order of its properties does not count")
	cli.CompleteFlag(c, "type", cli.CompleteOneOf("avro", "protobuf", "json"))
	cli.CompleteNoFiles(c, "reference")
	return f
}

// read returns the schema of a file, and the context for the requests with it. linker gets the
// registry and the references of the flags.
func (f *fileFlags) read(ctx context.Context, path string, linker *schemafile.Linker) (context.Context, sr.Schema, error) {
	for _, text := range f.references {
		r, err := schemafile.ParseReference(text)
		if err != nil {
			return ctx, sr.Schema{}, err
		}
		linker.Given = append(linker.Given, r)
	}
	file, err := schemafile.Read(path, f.kind)
	if err == nil {
		linker.Registry, err = f.registry.Open(ctx, nil)
	}
	if err != nil {
		return ctx, sr.Schema{}, err
	}
	if f.normalize {
		ctx = schemareg.WithNormalization(ctx)
	}
	s, err := linker.Link(ctx, file)
	return ctx, s, err
}

type addDocument struct {
	Schema string `json:"schema"`
	schemareg.Version
	Added   bool                `json:"added"`   // false if the subject had this schema before
	Imports []schemareg.Version `json:"imports"` // the imported files that were added
}

func newAdd() *cobra.Command {
	c := &cobra.Command{
		Use:   "add SUBJECT FILE [-r NAME=SUBJECT[:VERSION]]...",
		Short: "Register a schema as the next version of a subject",
		Long: `Register a schema and the files that it imports. If the subject has this schema already, nothing changes. Serializers use the subjects
TOPIC-value and TOPIC-key.

` + fileHelp,
		Example: `  millrace schema add orders-value order.avsc -r shop.Customer=customer-value
  millrace schema add payments-value proto/shop/payment.proto`,
		Args: cli.Needs("SUBJECT", "FILE"),
	}
	flags := addFileFlags(c)
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		d := addDocument{Schema: "millrace.schema.add/v1", Imports: []schemareg.Version{}}
		linker := schemafile.Linker{Added: func(path string, v schemareg.Version) {
			v.Text = ""
			d.Imports = append(d.Imports, v)
			if *output != "json" {
				cli.Tell("added %s as %s", cli.Printable(path), schemafile.Describe(v))
			}
		}}
		ctx, s, err := flags.read(c.Context(), args[1], &linker)
		if err != nil {
			return err
		}
		if d.Version, d.Added, err = linker.Registry.Register(ctx, args[0], s); err != nil {
			return err
		}
		d.Text = ""
		if *output == "json" {
			return cli.PrintJSON(os.Stdout, d)
		} else if d.Added {
			return cli.PrintLine("added " + schemafile.Describe(d.Version))
		}
		return cli.PrintLine("unchanged: the schema is " + schemafile.Describe(d.Version))
	}
	return c
}

type checkDocument struct {
	Schema     string   `json:"schema"`
	Subject    string   `json:"subject"`
	Compatible bool     `json:"compatible"`
	Level      string   `json:"level,omitempty"`
	NewSubject bool     `json:"new_subject"`       // the subject has no version
	Version    int      `json:"version,omitempty"` // the version that equals the schema
	Reasons    []string `json:"reasons"`
}

func newCheck() *cobra.Command {
	c := &cobra.Command{
		Use:   "check SUBJECT FILE [-r NAME=SUBJECT[:VERSION]]...",
		Short: "Check whether a subject would accept a schema",
		Long: `Check a schema by the compatibility level of the subject, and change nothing. The exit code is 3 if the schema is incompatible or not
valid. The files that it imports must be registered.

` + fileHelp,
		Example: `  millrace schema check orders-value order.avsc
  git show HEAD:order.proto | millrace schema check orders-value - -o json`,
		Args: cli.Needs("SUBJECT", "FILE"),
	}
	flags := addFileFlags(c)
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		var linker schemafile.Linker
		ctx, s, err := flags.read(c.Context(), args[1], &linker)
		if err != nil {
			return err
		}
		d := checkDocument{Schema: "millrace.schema.check/v1", Subject: args[0], Reasons: []string{}}
		if err := d.check(ctx, linker.Registry, s); err != nil {
			return err
		}
		if err := d.print(*output); err != nil || d.Compatible {
			return err
		}
		return cli.NewFailure(cli.ExitUnhealthy, "incompatible_schema", fmt.Sprintf("subject %q would refuse %s", d.Subject, args[1]), "")
	}
	return c
}

func (d *checkDocument) check(ctx context.Context, registry *schemareg.Client, s sr.Schema) error {
	// A registry accepts a schema that is an old version, even if it cannot read the newer ones.
	v, err := registry.Lookup(ctx, d.Subject, s)
	if schemareg.IsUnavailable(err) {
		return err
	} else if err == nil {
		d.Compatible, d.Version = true, v.Version
		return nil
	}
	d.NewSubject = client.Is(err, client.UnknownSubject)
	compatible, reasons, err := registry.Check(ctx, d.Subject, s)
	if err != nil && client.Classify(err).Code == schemareg.CodeInvalidSchema { // some registries respond with an error
		reasons, err = []string{err.Error()}, nil
	}
	d.Compatible = compatible
	d.Reasons = append(d.Reasons, reasons...)
	d.Level = registry.Level(ctx, d.Subject)
	return err
}

func (d *checkDocument) print(output string) error {
	subject, level := cli.Printable(d.Subject), ""
	if d.Level != "" {
		level = " (" + d.Level + ")"
	}
	switch {
	case output == "json":
		return cli.PrintJSON(os.Stdout, d)
	case d.Version != 0:
		return cli.PrintLine(fmt.Sprintf("unchanged: the schema is version %d of %s", d.Version, subject))
	case d.Compatible && d.NewSubject:
		return cli.PrintLine("valid; " + subject + " has no version to compare it with")
	case d.Compatible:
		return cli.PrintLine("compatible with " + subject + level)
	}
	text := "not compatible with " + subject + level + ":"
	for _, reason := range d.Reasons {
		text += "\n  " + cli.Printable(reason)
	}
	return cli.PrintLine(text)
}
