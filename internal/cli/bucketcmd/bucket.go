//go:build linux && !386 && !arm

// Package bucketcmd has the command bucket, which shows and checks the bucket of tiered storage.
package bucketcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/bucketflags"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/storage/objstore/bucket"
	"github.com/millrace/millrace/internal/tools/inventory"
)

// New returns the command bucket.
func New() *cobra.Command {
	return cli.Family(&cobra.Command{
		Use:   "bucket",
		Short: "Show and check the bucket of tiered storage",
		Example: `  millrace bucket status
  millrace bucket status --verify`,
	}, newStatus())
}

func newStatus() *cobra.Command {
	c := &cobra.Command{
		Use:   "status [URL] [--partitions] [--verify [--read-data]]",
		Short: "Show what is in the bucket, what waits for deletion, and which folders are used",
		Long: `The command changes nothing. It reads the metadata of the cluster, which needs a super user, and the bucket from this machine.
Without a URL it takes bucket, endpoint and region from the settings of a broker. The keys are those of this user.

IN BUCKET is the size of the segments in the bucket. ON DISKS is the size of all replicas. NOT UPLOADED counts the offsets that
are only on the disks. With --partitions: the bucket has the offsets from START up to BUCKET END, and the disk of the leader those
from LOCAL START up to END.

Each cluster has a folder in the bucket. A restored cluster reads the folder of the old one, until retention has deleted these
segments. The command cannot see whether another cluster runs in a folder.

--verify lists all objects and reads the index of each segment, but no records. It names missing objects, wrong sizes, damaged
indexes and unused objects. Unused objects are no failure: a change of the leader leaves some, and retention deletes them later.
--read-data also downloads all records, and finds corruption.

The exit code is 4 if objects are missing or damaged, and 3 for a problem that millrace cluster health also reports. Otherwise it
is 6 if a permission is missing, and 1 if something else could not be read.`,
		Example: `  millrace bucket status
  millrace bucket status --partitions
  millrace bucket status file:///mnt/share/prod --verify
  millrace bucket status --verify -o json | jq -r '.verified.faults[].object'`,
		ValidArgsFunction: cli.CompleteNothing,
	}
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) > 1 || (len(args) == 1 && !bucket.IsURL(args[0])) {
			return cli.Usage(c, fmt.Errorf("%q: expected at most one URL, such as s3://name/prefix or file:///dir", strings.Join(args, " ")))
		}
		return nil
	}
	flags := connect.AddFlags(c, 30*time.Second)
	place := bucketflags.Add(c)
	output := cli.AddOutput(c, "table", "json")
	partitions := c.Flags().Bool("partitions", false, "show each partition instead of each topic")
	verify := c.Flags().Bool("verify", false, "compare all objects with the lists of the cluster")
	readData := c.Flags().Bool("read-data", false, "verify, and also download all records and compare their checksums")
	c.RunE = flags.WithCluster(func(c *cobra.Command, args []string, cl *client.Cluster) error {
		s, err := readStatus(c.Context(), cl, place, strings.Join(args, ""), *verify || *readData, *readData)
		if err = cmp.Or(c.Context().Err(), err); err != nil {
			return err
		}
		if *output == "json" {
			err = cli.PrintJSON(os.Stdout, s)
		} else {
			err = s.print(os.Stdout, *partitions)
		}
		return errors.Join(err, s.failure())
	})
	return c
}

// failure returns nil if everything was seen, and nothing is wrong.
func (s *status) failure() error {
	unseen := ""
	if len(s.Unchecked) > 0 {
		unseen = "; there may be more, because " + strings.Join(s.Unchecked, "; ")
	}
	if s.Verified != nil && len(s.Verified.Faults) > 0 {
		classes := map[string]int{}
		for _, f := range s.Verified.Faults {
			classes[f.Class]++
		}
		var counts []string
		for _, class := range []string{inventory.Missing, inventory.WrongSize, inventory.Damaged} {
			if classes[class] > 0 {
				counts = append(counts, fmt.Sprint(classes[class], " ", class))
			}
		}
		return cli.NewFailure(cli.ExitDamaged, "damaged", "objects of the bucket are lost: "+strings.Join(counts, ", ")+unseen,
			"restore them from an older version or a copy of the bucket, or delete their records with millrace topic trim")
	}
	problems := slices.DeleteFunc(slices.Clone(s.Findings), func(f observe.Finding) bool { return !f.Problem })
	if len(problems) == 0 {
		return cli.NoVerdict("the state of the bucket is not known completely", s.gaps...)
	}
	var texts []string
	for _, f := range problems {
		texts = append(texts, f.Text)
	}
	return cli.NewFailure(cli.ExitUnhealthy, "unhealthy", strings.Join(texts, "; ")+unseen, problems[0].Remedy)
}
