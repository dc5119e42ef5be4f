// Package kafkacmd runs the binary under the name of one of Kafka's programs, such as
// kafka-topics.sh. The images have links with these names.
package kafkacmd

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/base/clock"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/kafkatools"
)

// Program returns the program of Kafka that a path names, without .sh. It returns "" for other paths.
func Program(path string) string {
	name := strings.TrimSuffix(filepath.Base(path), ".sh")
	if rest, ok := strings.CutPrefix(name, "kafka-"); !ok || cli.KafkaPrograms[rest] == "" {
		return ""
	}
	return name
}

// Run runs a result of Program, and returns the exit code.
func Run(ctx context.Context, name string, args []string) int {
	if !kafkatools.Has(name) {
		cli.Tell("Millrace has no %s; use: millrace %s --help", name, cli.KafkaPrograms[strings.TrimPrefix(name, "kafka-")])
		return cli.ExitFailed
	}
	return kafkatools.Run(ctx, name, args, kafkatools.Options{Dial: dial, Version: cli.Version, Stdout: os.Stdout, Stderr: os.Stderr})
}

// dial connects to a cluster. Kafka's admin client tries again for default.api.timeout.ms, and init
// containers use that to wait for their broker.
func dial(ctx context.Context, to kafkatools.Connection) (*client.Cluster, error) {
	const limit, pause = "default.api.timeout.ms", 200 * time.Millisecond
	flags := &connect.Flags{Brokers: to.Brokers, Timeout: time.Minute, Security: connect.SecurityFlags{File: to.File}}
	settings, err := flags.Security.OtherSettings()
	if err != nil {
		return nil, err
	}
	if text, set := settings[limit]; set {
		ms, err := strconv.ParseInt(text, 10, 32)
		if err != nil || ms < 1 {
			return nil, fmt.Errorf("%s: %s must be a number from 1 to %d", to.File, limit, math.MaxInt32)
		}
		flags.Timeout = time.Duration(ms) * time.Millisecond
	}
	waiting, cancel := context.WithTimeout(ctx, flags.Timeout)
	defer cancel()
	for {
		cl, err := flags.Dial(ctx)
		if err == nil || !to.Waits || cli.Explain(err).Code != "unreachable" || clock.Sleep(waiting, pause) != nil {
			return cl, err
		}
	}
}
