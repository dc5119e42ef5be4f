package benchrun

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench/report"
	"github.com/millrace/millrace/internal/cli"
)

// CheckFiles checks that files can be written. The keys are the flags with their names.
func CheckFiles(c *cobra.Command, files map[string]string) error {
	for flag, file := range files {
		if file == "" {
			continue
		}
		dir := filepath.Dir(file)
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return cli.Usage(c, fmt.Errorf("--%s %s: directory %s does not exist", flag, file, dir))
		}
		info, err := os.Stat(file)
		if err == nil && info.IsDir() {
			return cli.Usage(c, fmt.Errorf("--%s %s: this is a directory; use the name of a file", flag, file))
		}
		// The file is written under another name and renamed.
		if err != nil || info.Mode().IsRegular() {
			if err := cli.Writable(dir); err != nil {
				return cli.Usage(c, fmt.Errorf("--%s %s: directory %s cannot be written: %w", flag, file, dir, err))
			}
		}
	}
	return nil
}

// WriteReport writes the report and prints its path.
func WriteReport(file string, d report.Document) error {
	if err := WriteFile(file, func(w io.Writer) error { return report.Page(w, d) }); err != nil {
		return err
	}
	if path, err := filepath.Abs(file); err == nil {
		file = path
	}
	cli.Tell("report: %s", file)
	return nil
}

// WriteFile creates a file atomically. It writes directly to special files such as /dev/stdout.
func WriteFile(name string, write func(io.Writer) error) (err error) {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(write(f), f.Close())
	}
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*")
	if err != nil {
		return err
	}
	if err := errors.Join(write(f), f.Chmod(0o644), f.Close()); err != nil {
		_ = os.Remove(f.Name())
		return err
	}
	return os.Rename(f.Name(), name)
}
