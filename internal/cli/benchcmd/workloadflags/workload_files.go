package workloadflags

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli"
	"github.com/millrace/millrace/internal/cli/connect"
	"github.com/millrace/millrace/internal/tools/workfile"
)

// readFiles sets the flags that the command line has not set. In ascending order of precedence the
// sources are: the defaults of the OpenMessaging Benchmark, the keys of its workload, its driver,
// --command-config, and our section of the workload file.
func (w *Flags) readFiles(security *connect.SecurityFlags) (err error) {
	w.Fixed, w.Translated = map[string]bool{}, map[string]bool{}
	for _, name := range w.names {
		w.Fixed[name] = w.flags.Changed(name)
	}
	file, driver := &workfile.Workload{}, &workfile.Driver{}
	if w.file != "" {
		if file, err = workfile.ReadWorkload(w.file); err != nil {
			return fmt.Errorf("--workload: %w", err)
		}
	}
	if w.driver != "" {
		if driver, err = workfile.ReadDriver(w.driver); err != nil {
			return fmt.Errorf("--driver: %w", err)
		}
	}
	w.spec.Name = file.Name
	w.Notes = slices.Concat(file.Notes, driver.Notes)
	security.Defaults = driver.Connection
	typed := w.configs
	w.configs = nil
	if err := w.setOwn(file.Own); err != nil {
		return err
	}
	own := w.configs
	w.configs = nil
	if err := w.setTranslated(slices.Concat(file.Translated, driver.Flags)); err != nil {
		return err
	}
	w.configs = slices.Concat(w.configs, own, typed) // the last value of a key applies
	if len(file.Translated) > 0 || w.driver != "" {
		if err := w.setTranslated([]workfile.Setting{{Flag: "mode", Value: "kgo"}}); err != nil {
			return err
		}
		if err := w.setClient(workfile.JavaClient(), "the defaults of Kafka's client"); err != nil {
			return err
		}
	}
	if err := w.setClient(driver.Client, w.driver); err != nil {
		return err
	}
	others, err := security.OtherSettings()
	if err != nil {
		return err
	}
	return w.setClient(others, security.File)
}

// set sets a flag without marking it as changed, so the command that repeats the run stays short.
func (w *Flags) set(s workfile.Setting) error {
	if s.Flag == "config" {
		w.configs = append(w.configs, s.Value)
	} else if err := w.flags.Lookup(s.Flag).Value.Set(s.Value); err != nil {
		return fmt.Errorf("%s: %.60q is not a value for --%s: %w", s.Where, s.Value, s.Flag, err)
	}
	return nil
}

// setOwn sets the flags of our section. They count as set by the user.
func (w *Flags) setOwn(settings []workfile.Setting) error {
	typed := maps.Clone(w.Fixed)
	// The values are described either by a payload file or by the other three flags.
	replaced := map[string]bool{"payload-file": typed["size"] || typed["data"] || typed["entropy"],
		"size": typed["payload-file"], "data": typed["payload-file"] || typed["entropy"], "entropy": typed["payload-file"] || typed["data"],
		"duration": typed["records"], "records": typed["duration"]}
	for _, s := range settings {
		if !slices.Contains(w.names, s.Flag) {
			return fmt.Errorf("%s: this is not a flag of a workload; %s", s.Where, cli.DidYouMean(s.Flag, w.names, "see the help"))
		}
		if (typed[s.Flag] && s.Flag != "config") || replaced[s.Flag] {
			continue
		}
		w.Fixed[s.Flag] = true
		if err := w.set(s); err != nil {
			return err
		}
	}
	return nil
}

// setTranslated sets flags from the keys of other tools, unless the user has set them.
func (w *Flags) setTranslated(settings []workfile.Setting) error {
	contents := w.Fixed["data"] || w.Fixed["entropy"] || w.Fixed["payload-file"]
	for _, s := range settings {
		if (w.Fixed[s.Flag] && s.Flag != "config") || (contents && (s.Flag == "data" || s.Flag == "entropy")) {
			continue
		}
		w.Translated[s.Flag] = true
		if err := w.set(s); err != nil {
			return err
		}
	}
	return nil
}

func (w *Flags) setClient(settings map[string]string, source string) error {
	c, err := workfile.TranslateClient(settings, source)
	if err != nil {
		return err
	}
	if len(c.Idle) > 0 {
		w.note("%s: without an effect: %s", source, strings.Join(c.Idle, ", "))
	}
	if c.Stray > 0 {
		w.note("%s: %s without a setting had no effect; a value that continues needs \\ at the end of its line", source, cli.Counted(c.Stray, "line"))
	}
	if c.BatchBytes > 0 {
		w.batchBytes = c.BatchBytes
	}
	return w.setTranslated(c.Flags)
}

func (w *Flags) note(format string, args ...any) {
	w.Notes = append(w.Notes, fmt.Sprintf(format, args...))
}

// mostKgoClients is the number of producers and consumers above which a translated workload uses
// mode raw. Each real client has several threads and histograms.
const mostKgoClients = 500

// reconcile adapts the translated values to each other and to the flags of the user. A conflict
// between two values of the user remains, and is an error of the validation.
func (w *Flags) reconcile(s *bench.Spec) error {
	if s.Consumers > s.Partitions && s.Partitions > 0 && w.Translated["consumers"] && s.GroupType != "share" {
		w.note("each group has %s instead of %d, because the others would get no partition", cli.Counted(s.Partitions, "consumer"), s.Consumers)
		s.Consumers = s.Partitions
	}
	if clients := float64(s.Topics) * float64(s.Producers+s.Groups*s.Consumers) / float64(max(1, w.Shard.Count)); clients > mostKgoClients &&
		w.Translated["mode"] && !w.Fixed["group-type"] && UsualSpec().Mode == "raw" {
		w.note("%s clients run in mode raw, which needs less memory; --mode kgo uses real clients", cli.Thousands(int64(clients)))
		s.Mode = "raw"
	}
	w.reconcileGroups(s)
	if s.Idempotent && s.Acks != "all" && w.Translated["idempotent"] {
		s.Idempotent = false // as in Kafka's client
	}
	if ((s.Idempotent && s.Mode == "kgo") || s.Transactions > 0) && s.InFlight != 5 && w.Translated["in-flight"] {
		w.note("max.in.flight.requests.per.connection has no effect: an idempotent producer of franz-go has 5; --mode raw can have fewer")
		s.InFlight = 5
	}
	if s.Idempotent && s.InFlight != 5 && w.Translated["idempotent"] && (s.Mode == "kgo" || s.InFlight > 5) {
		w.note("the producers are not idempotent, because of their %d requests in flight", s.InFlight)
		s.Idempotent = false
	}
	const minISR = "min.insync.replicas"
	if n, _ := strconv.Atoi(s.TopicConfigs[minISR]); w.Fixed["replicas"] && w.Translated["config"] && s.ReplicationFactor > 0 && n > s.ReplicationFactor {
		w.note("%s is %d instead of %d, because there are no more replicas", minISR, s.ReplicationFactor, n)
		s.TopicConfigs[minISR] = strconv.Itoa(s.ReplicationFactor)
	}
	return w.reconcileBatches(s)
}

func (w *Flags) reconcileGroups(s *bench.Spec) {
	switch {
	case s.GroupType == "":
	case w.Fixed["group-type"]:
		s.GroupProtocol = s.GroupProtocol || !w.Fixed["group-protocol"]
		if !w.Fixed["mode"] {
			s.Mode = "kgo"
		}
	case w.Fixed["group-protocol"] && !s.GroupProtocol, s.Groups == 0:
		s.GroupType = ""
	case s.Mode == "raw" || w.Shard.Count > 1:
		w.note("the consumers get their partitions directly, because mode raw and shards join no group")
		s.GroupType = ""
	default:
		s.GroupProtocol = true
	}
}

// reconcileBatches turns batch.size into a number of records. A batch of mode raw has a fixed
// number, so with a rate it gets as many records as a producer would collect in linger.ms.
func (w *Flags) reconcileBatches(s *bench.Spec) (err error) {
	if w.batchBytes == 0 && w.Translated["linger"] {
		w.batchBytes = workfile.JavaBatchBytes
	}
	if w.batchBytes == 0 || w.Fixed["batch-records"] {
		return nil
	}
	w.Translated["batch-records"] = true
	if s.BatchRecords, err = s.RecordsIn(w.batchBytes); err != nil {
		return err
	}
	if s.Mode == "raw" && s.Rate > 0 {
		collected := s.Rate * s.Linger.Seconds() / float64(s.Topics) / float64(s.Producers)
		s.BatchRecords = int(max(1, min(float64(s.BatchRecords), collected)))
		w.note("mode raw sends batches of %s, which a producer would collect in %v", cli.Counted(s.BatchRecords, "record"), s.Linger)
	}
	return nil
}
