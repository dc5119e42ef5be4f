//go:build linux && !386 && !arm

// Package backupcmd has the commands backup, backup list, backup verify and restore.
package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/bucketflags"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/tools/backup"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/internal/vfs"
)

// NewBackup returns the command backup.
func NewBackup() *cobra.Command {
	c := &cobra.Command{
		Use:   "backup DIR|URL [-b HOST:PORT] [--keep DURATION] [--authority FILE] [--keep-deleted DURATION] [--accept-loss] [--yes]",
		Short: "Save a running cluster in a directory or a bucket, or bring that backup up to date",
		Long: `The backup has the records with their offsets, the topics, the settings made at run time, the offsets of groups, users, ACLs
and quotas. It needs a super user. A second call copies only what is new. The earlier backup stays valid until the new one is
complete, and is then replaced: topics and records that were deleted in the cluster are gone from the backup, too, and the
command names them.

With --keep the replaced backups stay as earlier states, which restore --at gives back: all of the last two hours, hourly ones
for a day, and then daily ones and those before a deletion or a trim. They share their files. Later calls remember the value,
and --keep 0 removes all earlier states.

A URL such as s3://name/prefix or file:///dir names a bucket, in which each cluster has its own folder. The keys for S3 come
from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from the other usual variables and files of AWS.

A backup in the cluster's own bucket refers to the segments of tiered topics that are there, and copies only the newer records.
Every other backup copies all records.

The command prints the moment up to which the backup is complete, and what it lacks. It exits with 3 if acknowledged records
could not be copied within --timeout. The backup then has all other records. It also exits with 3 if the cluster has lost
records that the backup has. The backup keeps them until a call has --accept-loss. It exits with 4 if an earlier state is
damaged, and then removes no files.`,
		Example: `  millrace backup /backups/prod -b kafka1:9092
  millrace backup /backups/prod --authority /var/lib/millrace/millrace-secure-authority.pem
  millrace backup /backups/prod --keep 7d
  millrace backup s3://acme-kafka/prod --bucket-region eu-central-1`,
		Args: cli.Needs("DIR|URL"),
	}
	flags := connect.AddFlags(c, 30*time.Second)
	flags.Failover = true
	authority := addAuthority(c, "`FILE` with the key of the certificate authority of server --secure, which the backup keeps from then on")
	place := &place{flags: bucketflags.Add(c), timeout: &flags.Timeout}
	acceptLoss := c.Flags().Bool("accept-loss", false, "drop the records and topics that the cluster has lost, and copy its present state")
	var keep, keepDeleted keepFlag
	c.Flags().Var(&keep, "keep", "keep earlier states for this time, such as 7d; 0 removes them (default: as in the last call)")
	c.Flags().Var(&keepDeleted, "keep-deleted", "keep deleted topics for this time after the first backup that misses them, such as 7d")
	yes := c.Flags().BoolP("yes", "y", false, "let a --keep or --keep-deleted in minutes or seconds remove what is older than a day")
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		if keep.isNegative() {
			return cli.Usage(c, fmt.Errorf("--keep %v is negative; use a time such as 7d, or 0 to remove the earlier states", keep.value))
		}
		if keepDeleted.isNegative() {
			return cli.Usage(c, fmt.Errorf("--keep-deleted %v is negative; use a time such as 7d, or 0 to drop deleted topics", keepDeleted.value))
		}
		key, err := authority()
		if err != nil {
			return err
		}
		bar := newProgress("copied")
		bucket, err := place.open(c, args[0], bar)
		if err != nil {
			return err
		}
		source, err := flags.Connect(c.Context())
		if err != nil {
			return err
		}
		defer source.Close()
		o := backup.Options{Source: source, Connect: flags.Secured.Connect, Timeout: flags.Timeout, Dir: args[0], Bucket: bucket,
			Authority: key, AcceptLoss: *acceptLoss, Note: bar.note, Copied: bar.add,
			Keep: keep.value, KeepInDoubt: keep.inMinutes && !*yes, KeepDeleted: keepDeleted.value, KeepDeletedInDoubt: keepDeleted.inMinutes && !*yes}
		s, err := backup.Save(c.Context(), o)
		bar.clear()
		if err != nil {
			return explain(err)
		}
		return report(s, *output, fmt.Sprintf("copied %s to %s", cli.SizeOf(s.Copied), s.Dir), true)
	}
	c.AddCommand(newList(), newVerify())
	return c
}

func newVerify() *cobra.Command {
	c := &cobra.Command{
		Use:   "verify DIR|URL [--cluster ID] [--bucket URL]",
		Short: "Read a backup and compare every file with its checksum",
		Long: `The command needs no cluster and changes nothing. It exits with 4 if a file is missing or damaged, and with 3 if the backup
lacks records that the cluster had at its moment. If the backup refers to segments of tiered topics, the command checks that
their objects exist and have their sizes. It downloads them only with --read-data.

The command checks all earlier states, too, and reads a file that they share only once. It names the states whose segments the
cluster has deleted since, which does not change the exit code.`,
		Example: `  millrace backup verify /backups/prod
  millrace backup verify s3://acme-kafka/prod -o json`,
		Args: cli.Needs("DIR|URL"),
	}
	place := addPlaceToRead(c)
	c.Flags().BoolVar(&place.readData, "read-data", false, "also download the segments to which the backup refers, and compare their checksums")
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		bar := newProgress("checked")
		bucket, err := place.open(c, args[0], bar)
		if err != nil {
			return err
		}
		segments, err := place.openSegments(c, bar)
		if err != nil {
			return err
		}
		s, err := backup.Verify(c.Context(), args[0], bucket, segments, bar.begin)
		bar.clear()
		if err != nil {
			return explain(err)
		}
		verdict := s.Dir + " is intact"
		if len(s.Damaged) > 0 {
			verdict = s.Dir + " is damaged"
		} else if s.Refused != nil {
			verdict = s.Dir + " was checked only in part"
		}
		return report(s, *output, verdict, false)
	}
	return c
}

// addAuthority adds the flag --authority. read returns the text of its file, or nil without the flag.
func addAuthority(c *cobra.Command, help string) (read func() ([]byte, error)) {
	path := c.Flags().String("authority", "", help)
	return func() ([]byte, error) {
		if *path == "" {
			return nil, nil
		}
		key, err := textfile.Read(*path)
		if err != nil {
			return nil, cli.NewFailure(cli.ExitUsage, "authority", "--authority: "+err.Error(),
				"the file is millrace-secure-authority.pem in the data directory of the cluster's first node")
		}
		return []byte(key), nil
	}
}

// report prints a summary below a headline, and returns the failure for its damage or its gaps.
// saved means that the command has just made the backup.
func report(s *backup.Summary, output, headline string, saved bool) error {
	var err error
	if output == "json" {
		err = cli.PrintJSON(os.Stdout, s)
	} else {
		err = printLines(append([]string{headline}, describe(s)...))
	}
	warn(s.Warnings)
	switch {
	case err != nil:
		return err
	case len(s.Damaged) > 0 && saved:
		return cli.NewFailure(cli.ExitDamaged, "damaged", "the new backup is saved, but "+cli.Counted(len(s.Damaged), "earlier state")+" cannot be read",
			damagedStateHint)
	case len(s.Damaged) > 0:
		hint := "take these files from another copy of the backup; or delete them and call millrace backup, which copies their partitions again"
		if s.History != nil {
			hint += "; intact earlier states may need the beginning of such a file, so restore what you need from them before you delete it" +
				", if need be with restore --skip-damaged" +
				"; a state that needs a damaged or deleted file stays damaged until it expires, or until you delete it in states/"
		}
		if s.Kind == backup.Referring {
			hint += "; do not delete objects below topics/, which only a copy of the bucket can replace"
		}
		return cli.NewFailure(cli.ExitDamaged, "damaged", "the backup has "+cli.Counted(len(s.Damaged), "damaged file"), hint)
	case s.Refused != nil && saved:
		return explain(fmt.Errorf("the new backup is saved, but no files were removed: %w", s.Refused))
	case s.Refused != nil:
		return explain(s.Refused)
	case len(s.Lost) > 0:
		hint := "restore the backup to another directory, or copy it with cp -al; then call millrace backup with --accept-loss"
		if s.History != nil {
			hint = "call millrace backup with --accept-loss; restore --at gives the lost records back until the present state expires or is thinned out, " +
				"so restore it to another directory soon"
		}
		if s.Kind == backup.Referring {
			hint = "copy the whole folder of the cluster out of the bucket now, because retention and topic trim also delete the segments of " +
				"the lost records; then call millrace backup with --accept-loss"
		}
		return cli.NewFailure(cli.ExitUnhealthy,
			"incomplete", "the cluster has lost records of "+cli.Counted(len(s.Lost), "partition")+"; the backup may have their last copy", hint)
	case !s.Complete:
		return cli.NewFailure(cli.ExitUnhealthy, "incomplete", "the backup is not complete; it can be restored with the records that it has",
			"call millrace backup again when the cause is gone; millrace cluster health shows partitions without a leader or with too few replicas in sync")
	}
	return nil
}

func warn(warnings []string) {
	for _, line := range listed("warning: ", warnings) {
		cli.Tell("%s", cli.Printable(line))
	}
}

// describe returns the lines about the content of a backup.
func describe(s *backup.Summary) []string {
	moment := "complete up to "
	if !s.Complete {
		moment = "not complete; taken at "
	}
	access := fmt.Sprintf("%s, %s, %s", cli.Counted(s.Users, "user"), cli.Counted(s.ACLs, "ACL"), cli.Counted(s.Quotas, "quota"))
	if s.Authority {
		access += ", the key of the certificate authority"
	}
	nodes := text.Ranges(s.Nodes)
	if len(s.Controllers) > 0 {
		nodes += "; separate controllers: " + text.Ranges(s.Controllers)
	}
	groups := "all groups"
	if !s.HasAllGroups() {
		groups = "only some groups"
	}
	lines := []string{
		"  moment    " + moment + s.Moment.Format(momentLayout),
		fmt.Sprintf("  cluster   %s, node ids %s", s.ClusterID, nodes),
		fmt.Sprintf("  records   %s in %s with %s, and the offsets of %s",
			cli.SizeOf(s.Bytes+s.Referred), cli.Counted(s.Topics, "topic"), cli.Counted(s.Partitions, "partition"), groups),
	}
	if s.Kind == backup.Referring {
		lines = append(lines, fmt.Sprintf("  kind      referring: %s of these records are only in the segments of tiered topics in %s",
			cli.SizeOf(s.Referred), cmp.Or(s.Bucket, "the bucket of the cluster")))
	} else if len(s.TieredTopics) > 0 {
		lines = append(lines, "  kind      full: it has a copy of all records of the tiered topics, and refers to no segment in a bucket")
	}
	lines = append(lines, "  access    "+access, "  lacks     the configuration files of the nodes, and the files that they name")
	var deleted []string
	for _, d := range s.Deleted {
		line := fmt.Sprintf("topic %s is kept until %s", d.Topic, d.Until.Format(time.RFC3339))
		if d.RestoredAs != d.Topic {
			line += "; a restore names it " + d.RestoredAs
		}
		if d.Refers {
			line += "; its segments in the bucket stay only for millrace.bucket.delete.delay.ms after its deletion"
		}
		deleted = append(deleted, line)
	}
	return slices.Concat(lines, listed("  lacks     ", s.Lacks), listed("  deleted   ", deleted), describeHistory(s), listed("  damaged   ", s.Damaged))
}

// listed returns the first items of a list, each after a label.
func listed(label string, items []string) (lines []string) {
	const most = 20
	for _, item := range items[:min(len(items), most)] {
		lines = append(lines, label+item)
	}
	if len(items) > most {
		lines = append(lines, fmt.Sprintf("%s%d more, which -o json lists", label, len(items)-most))
	}
	return lines
}

func printLines(lines []string) error {
	for i, line := range lines {
		lines[i] = cli.Printable(line)
	}
	_, err := fmt.Println(strings.Join(lines, "\n"))
	return err
}

// explain adds an exit code and a hint to an error of a backup, the file system or a bucket.
func explain(err error) error {
	var problem *migrate.Error
	switch {
	case errors.As(err, &problem):
		exit := cli.ExitFailed
		switch problem.Code {
		case "damaged", "unfinished":
			exit = cli.ExitDamaged
		case "cluster_lost":
			exit = cli.ExitUnhealthy
		case "not_super_user":
			exit = cli.ExitDenied
		case "authority", "unknown_node", "which_cluster", "which_bucket", "no_state", "no_topic":
			exit = cli.ExitUsage
		}
		return cli.NewFailure(exit, problem.Code, problem.Message, problem.Hint)
	case errors.Is(err, fs.ErrPermission):
		return cli.NewFailure(cli.ExitFailed, "permission_denied", err.Error(),
			"run the command as the owner of the directory; if files in it belong to another user, give them to that owner with chown -R")
	case errors.As(err, new(*engine.RefusalError)): // it has its own remedy
		return cli.NewFailure(cli.ExitFailed, "machine_limit", err.Error(), "")
	case errors.Is(err, vfs.ErrNoSpace), errors.Is(err, syscall.EDQUOT), errors.Is(err, engine.ErrDiskFull):
		return cli.NewFailure(cli.ExitFailed, "no_space", err.Error(), "free some space and call the command again; an earlier backup is unchanged")
	}
	return bucketflags.Explain(err)
}
