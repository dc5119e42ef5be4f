//go:build linux && !386 && !arm

// Package backupcmd has the commands backup, backup verify and restore.
package backupcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/base/textfile"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/client"
	"github.com/millrace/millrace/internal/tools/backup"
	"github.com/millrace/millrace/internal/tools/migrate"
	"github.com/millrace/millrace/internal/vfs"
)

// NewBackup returns the command backup.
func NewBackup() *cobra.Command {
	c := &cobra.Command{
		Use:   "backup DIR [-b HOST:PORT] [--authority FILE]",
		Short: "Save a running cluster in a directory, or bring that backup up to date",
		Long: `The backup has the records with their offsets, the topics, the settings made at run time, the offsets of groups, users, ACLs
and quotas. It needs a super user. A second call copies only what is new. The earlier backup stays valid until the new one is
complete, and is then replaced: a topic that was deleted in the cluster is gone from the backup, too.

The command prints the moment up to which the backup is complete, and what it lacks. It exits with 3 if a partition could not
be copied within --timeout. The backup then has all other partitions.`,
		Example: `  millrace backup /backups/prod -b kafka1:9092
  millrace backup /backups/prod --authority /var/lib/millrace/millrace-secure-authority.pem
  millrace backup verify /backups/prod`,
		Args: cli.Needs("DIR"),
	}
	flags := client.AddFlags(c, 30*time.Second)
	authority := addAuthority(c, "`FILE` with the key of the certificate authority of server --secure, which the backup keeps from then on")
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		key, err := authority()
		if err != nil {
			return err
		}
		source, err := flags.Connect(c.Context())
		if err != nil {
			return err
		}
		defer source.Close()
		bar := newProgress("copied")
		s, err := backup.Save(c.Context(), backup.Options{Source: source, Connect: flags.Secured.Connect, Timeout: flags.Timeout, Dir: args[0], Authority: key, Note: bar.note, Copied: bar.add})
		bar.clear()
		if err != nil {
			return explain(err)
		}
		return report(s, *output, fmt.Sprintf("copied %s to %s", cli.SizeOf(s.Copied), s.Dir))
	}
	c.AddCommand(newVerify())
	return c
}

func newVerify() *cobra.Command {
	c := &cobra.Command{
		Use:   "verify DIR",
		Short: "Read a backup and compare every file with its checksum",
		Long: `The command needs no cluster and changes nothing. It exits with 4 if a file is missing or damaged, and with 3 if the backup
lacks records that the cluster had at its moment.`,
		Example: `  millrace backup verify /backups/prod
  millrace backup verify /backups/prod -o json`,
		Args: cli.Needs("DIR"),
	}
	output := cli.AddOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, args []string) error {
		bar := newProgress("checked")
		s, err := backup.Verify(c.Context(), args[0], bar.begin)
		bar.clear()
		if err != nil {
			return explain(err)
		}
		verdict := s.Dir + " is intact"
		if len(s.Damaged) > 0 {
			verdict = s.Dir + " is damaged"
		}
		return report(s, *output, verdict)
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
			return nil, cli.NewFailure(cli.ExitUsage, "authority", "--authority: "+err.Error(), "the file is millrace-secure-authority.pem in the data directory of the cluster's first node")
		}
		return []byte(key), nil
	}
}

// report prints a summary below a headline, and returns the failure for its damage or its gaps.
func report(s *backup.Summary, output, headline string) error {
	var err error
	if output == "json" {
		err = cli.PrintJSON(os.Stdout, s)
	} else {
		err = printLines(append([]string{headline}, describe(s)...))
	}
	switch {
	case err != nil:
		return err
	case len(s.Damaged) > 0:
		return cli.NewFailure(cli.ExitDamaged, "damaged", "the backup has "+cli.Counted(len(s.Damaged), "damaged file"),
			"take these files from another copy of the backup; or delete them and call millrace backup, which copies their partitions again")
	case !s.Complete:
		return cli.NewFailure(cli.ExitUnhealthy, "incomplete", "the backup is not complete; it can be restored with the records that it has",
			"call millrace backup again when the cause is gone; millrace cluster health shows partitions without a leader")
	}
	return nil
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
	lines := []string{
		"  moment    " + moment + s.Moment.Format("2006-01-02T15:04:05.000Z07:00"),
		fmt.Sprintf("  cluster   %s, node ids %s", s.ClusterID, text.Ranges(s.Nodes)),
		fmt.Sprintf("  records   %s in %s with %s, and the offsets of all groups", cli.SizeOf(s.Bytes), cli.Counted(s.Topics, "topic"), cli.Counted(s.Partitions, "partition")),
		"  access    " + access,
		"  lacks     the configuration files of the nodes, and the files that they name",
	}
	return append(append(lines, listed("  lacks     ", s.Lacks)...), listed("  damaged   ", s.Damaged)...)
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

// explain adds an exit code and a hint to an error of a backup or of the file system.
func explain(err error) error {
	var problem *migrate.Error
	switch {
	case errors.As(err, &problem):
		exit := cli.ExitFailed
		switch problem.Code {
		case "damaged", "unfinished":
			exit = cli.ExitDamaged
		case "not_super_user":
			exit = cli.ExitDenied
		case "authority", "unknown_node":
			exit = cli.ExitUsage
		}
		return cli.NewFailure(exit, problem.Code, problem.Message, problem.Hint)
	case errors.Is(err, fs.ErrPermission):
		return cli.NewFailure(cli.ExitFailed, "permission_denied", err.Error(), "run the command as the owner of the directory")
	case errors.Is(err, vfs.ErrNoSpace), errors.Is(err, syscall.EDQUOT), errors.Is(err, engine.ErrDiskFull):
		return cli.NewFailure(cli.ExitFailed, "no_space", err.Error(), "free some space and call the command again; an earlier backup is unchanged")
	}
	return err
}
