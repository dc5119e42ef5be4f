//go:build linux && !386 && !arm

package doctorcmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/bucketflags"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/node/tier"
	"github.com/millrace/millrace/internal/storage/objstore"
	"github.com/millrace/millrace/internal/storage/objstore/bucket"
)

// addProbe adds the flags that name a bucket. The func tries that bucket from this machine. timeout
// is the time for one request.
func addProbe(c *cobra.Command) func(ctx context.Context, timeout time.Duration) ([]check, error) {
	file := c.Flags().String("config", "", "`FILE` with the settings of a server, whose bucket is tried from this machine")
	url := c.Flags().String("bucket", "", "`URL` of a bucket to try from this machine: s3://name/prefix or file:///dir")
	cli.CompleteNoFiles(c, "bucket")
	flags := bucketflags.Add(c)
	return func(ctx context.Context, timeout time.Duration) ([]check, error) {
		var settings bucket.Options
		if *file != "" {
			// The flags of the server may secure its listeners.
			cfg, err := config.Load(*file, []string{"millrace.allow.insecure=true"})
			if err != nil && *file == os.Getenv("MILLRACE_CONFIG") { // the variable is meant for the server
				return []check{{"bucket: settings", unknown, err.Error(), ""}}, nil
			} else if err != nil {
				return nil, cli.NewFailure(cli.ExitUsage, "config", err.Error(), "name a file that is valid without flags of the server, or use --bucket")
			}
			settings = tier.BucketOf(cfg)
		}
		if *url != "" {
			settings.URL = *url
		}
		switch {
		case settings.URL == "" && flags.Given():
			return nil, cli.Usage(c, errors.New("--bucket-* has no effect without a bucket; name it with --bucket or --config"))
		case settings.URL == "" && *file != "":
			return []check{{"bucket: settings", unknown, *file + " sets no " + config.Bucket, ""}}, nil
		case settings.URL == "":
			return nil, nil
		}
		s, err := flags.OpenWith(ctx, settings)
		if err != nil {
			f := cli.Explain(err)
			return []check{{"bucket: settings", broken, f.Message, f.Hint}}, nil
		}
		var checks []check
		for _, f := range bucket.Probe(ctx, s, timeout) {
			checks = append(checks, probeCheck(s, f))
		}
		return checks, nil
	}
}

func probeCheck(s objstore.Store, f bucket.Finding) check {
	c := check{"bucket: " + f.Step, healthy, s.String() + ", in " + text.Duration(f.Took), ""}
	if f.Err == nil {
		if f.Step == "checksum" {
			c.Found = "an object with a wrong checksum is refused"
		}
		return c
	}
	c.Status = broken
	if f.Warning {
		c.Status = doubtful
	}
	explained := cli.Explain(bucketflags.Explain(f.Err))
	c.Found, c.Fix = explained.Message, cmp.Or(explained.Hint, "check the server or the file system of the bucket, and the rights of this user")
	return c
}
