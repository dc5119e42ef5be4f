package benchcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/internal/cli/benchcmd/workloadflags"
	"github.com/millrace/millrace/internal/cli/connect"
)

const sampleWorkload = `name: orders
topics: 2
partitionsPerTopic: 3
messageSize: 100
payloadFile: "payload/100.data"
subscriptionsPerTopic: 2
consumerPerSubscription: 4
producersPerTopic: 5
producerRate: 6000
consumerBacklogSizeGB: 1
testDurationMinutes: 5
`

const sampleDriver = `driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver
replicationFactor: 3
topicConfig: |
  min.insync.replicas=2
commonConfig: |
  bootstrap.servers=broker:9092
producerConfig: |
  acks=1
  linger.ms=20
  batch.size=11270
  retries=7
consumerConfig: |
  group.protocol=consumer
`

// understood returns the workload of a command line. The first argument is the text of w.yaml.
func understood(t *testing.T, workload string, args ...string) (*workloadflags.Flags, bench.Spec, error) {
	t.Helper()
	for path, text := range map[string]string{"workloads/w.yaml": workload, "d.yaml": sampleDriver, "payload/100.data": "abc",
		"p.properties": "acks=1\nlinger.ms=20\ncompression.type=lz4\nsasl.jaas.config=secret\nbuffer.memory=1\nsecret\nMIIsecret==\n"} {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	c, security := &cobra.Command{Use: "run"}, &connect.SecurityFlags{}
	w := workloadflags.Add(c, workloadflags.UsualSpec())
	w.CanSearch = true
	connect.AddSecurityFlags(c, security)
	if workload != "" {
		args = append(args, "--workload=workloads/w.yaml")
	}
	if err := c.ParseFlags(args); err != nil {
		t.Fatal(err)
	}
	s, err := w.Workload(c, security)
	return w, s, err
}

func TestFilesBecomeAWorkload(t *testing.T) {
	t.Chdir(t.TempDir())
	const usual = "mode=kgo rate=6000 warmup=1m0s duration=5m0s topics=2 partitions=3 "
	for _, c := range []struct{ workload, args, flags, notes string }{
		{sampleWorkload, "", usual + "producers=5 batch-records=145 linger=5ms idempotent=true size=100 data=file:payload/100.data groups=2 consumers=3 group-protocol=true backlog=536870912", "3 consumers instead of 4"},
		{"\ufeff" + strings.ReplaceAll(strings.Replace(sampleWorkload, "topics", "Topics", 1), "\n", "\r\n"), "", usual, ""},
		{sampleWorkload, "--driver d.yaml", "replicas=3 producers=5 batch-records=100 linger=20ms acks=1 size=100 group-type=consumer config=min.insync.replicas=2", "d.yaml: without an effect: retries"},
		{sampleWorkload, "--driver d.yaml -r 1 --rate 1MB/s --acks all --data json", "rate=10000 replicas=1 idempotent=true data=json config=min.insync.replicas=1", "is 1 instead of 2"},
		{sampleWorkload + "millrace:\n  producers: 7\n  arrivals: poisson\n  config: {a: b, c: d}\n", "-c a=z --arrivals bursty:5", "arrivals=bursty:5 producers=7 config=a=z config=c=d", ""},
		{sampleWorkload, "--topics 1000 --rate 5M", "batch-records=5", "11,000 clients run in mode raw"},
		{strings.Replace(sampleWorkload, "Topic: 2", "Topic: 0", 1), "", "consume=after", ""},
		{strings.Replace(sampleWorkload, "6000", "10000000", 1) + "extra: 1\n", "", "mode=kgo warmup=1m0s", "taken as no limit"},
		{"", "--mode kgo --command-config p.properties", "batch-records=16 linger=20ms acks=1 compression=lz4", "p.properties: without an effect: buffer.memory"},
		{strings.Replace(sampleWorkload, "6000", "0", 1), "--topic t --topics 1", "mode=kgo", "only bench run searches"},
		{"", "--linger 5ms", "linger=5ms", "--linger has no effect"},
		{"", "--records 10 --rate 100 --batch-records 16", "rate=100", "whole batches of 16"},
		{"", "--records 500 --rate 100", "warmup=0s duration=4.999999s", ""},
	} {
		w, s, err := understood(t, c.workload, strings.Fields(c.args)...)
		if err != nil {
			t.Errorf("%s: %v", c.args, err)
			continue
		}
		flags := " "
		for _, f := range workloadflags.FlagsOf(s, false) {
			flags += f.Flag + "=" + f.Value + " "
		}
		for want := range strings.FieldsSeq(c.flags) {
			if !strings.Contains(flags, " "+want+" ") {
				t.Errorf("%s: %s is not in%s", c.args, want, flags)
			}
		}
		if notes := strings.Join(w.Notes, "\n"); !strings.Contains(notes, c.notes) || strings.Contains(notes, "sasl") || strings.Contains(notes, "secret") {
			t.Errorf("%s: the notes are %q", c.args, w.Notes)
		}
		// The output of --dry-run is a file for the same workload.
		var printed strings.Builder
		if err := w.PrintWorkload(&printed, s, "text"); err != nil {
			t.Fatal(err)
		}
		if _, again, err := understood(t, printed.String()); err != nil || !cmp.Equal(s, again) {
			t.Errorf("%s: %v\n%s", c.args, err, cmp.Diff(s, again))
		}
	}
}

func TestMistakesInAWorkloadAreNamed(t *testing.T) {
	t.Chdir(t.TempDir())
	with := func(old, new string) string { return strings.Replace(sampleWorkload, old, new, 1) }
	for want, workload := range map[string]string{
		`w.yaml:9: producerRate: "6.000" is not a number`: with("6000", "6.000"),
		`producerRate: "6,000" is not a number`:           with("6000", "6,000"),
		"did you mean messageSize?":                       with("messageSize", "mesageSize"),
		"topics is also set on line 2":                    sampleWorkload + "topics: 3\n",
		"second document":                                 sampleWorkload + "---\ntopics: 3\n",
		"2.5 is not a whole number":                       with("topics: 2", "topics: 2.5"),
		"less than the 20":                                with("Size: 100", "Size: 19"),
		"payload/none.data":                               with("100.data", "none.data"),
		"give it with --driver":                           sampleDriver,
		"is not a workload":                               "name: x\n",
		"did you mean rate?":                              "millrace: {rte: 5}",
		"not a flag of a workload":                        "millrace: {json: out.json}",
		`w.yaml:1: rate: "fast" is not a value`:           "millrace: {rate: fast}",
		"--producers must be more than 0":                 "millrace: {producers: 0}",
	} {
		if _, _, err := understood(t, workload); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestResultsAreFoundInALog(t *testing.T) {
	const result = "{\n  \"schema\": \"" + bench.ResultSchema + "\",\nnote: from stderr\n{\"error\":{}}\n  \"version\": \"1\"\n}\n"
	if all, err := resultsInLog("note: x\n" + result + "\n" + result); err != nil || len(all) != 2 || all[1].Version != "1" {
		t.Errorf("%v, %v", all, err)
	}
	if _, err := resultsInLog(result[:20]); err == nil {
		t.Error("a cut result is accepted")
	}
}

func TestARateOfZeroInAWorkloadAsksForTheHighest(t *testing.T) {
	t.Chdir(t.TempDir())
	w, s, err := understood(t, strings.Replace(sampleWorkload, "6000", "0", 1))
	var printed strings.Builder
	if err != nil || !w.Rate.Highest || w.PrintWorkload(&printed, s, "text") != nil {
		t.Fatalf("%v, --rate %v", err, &w.Rate)
	}
	if w, _, err = understood(t, printed.String()); err != nil || !w.Rate.Highest {
		t.Errorf("%v\n%s", err, &printed)
	}
	if w, _, err = understood(t, printed.String(), "--rate=0"); err != nil || w.Rate.Highest {
		t.Errorf("--rate 0 does not override the file: %v", err)
	}
}
