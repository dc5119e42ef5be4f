package admin

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/testing/effort"
	"github.com/millrace/millrace/internal/testing/page"
	"github.com/millrace/millrace/internal/testing/wait"
)

var rewrite = flag.Bool("rewrite", false, "write the metrics into docs/metrics.md")

const metricsPage = "../../docs/metrics.md"

// documented is a metric as scrapes show it.
type documented struct {
	kind, help string
	labels     map[string]bool
}

// catalogue has metrics by name.
type catalogue map[string]*documented

var labelName = regexp.MustCompile(`[{,]([a-z_]+)="`)

// add notes the metrics in the text of a scrape.
func (c catalogue) add(text string) {
	var m *documented
	for line := range strings.SplitSeq(text, "\n") {
		if comment := strings.SplitN(line, " ", 4); comment[0] == "#" && len(comment) == 4 {
			if m = c[comment[2]]; m == nil {
				m = &documented{labels: map[string]bool{}}
				c[comment[2]] = m
			}
			if comment[1] == "HELP" {
				m.help = comment[3]
			} else {
				m.kind = comment[3]
			}
			continue
		}
		for _, label := range labelName.FindAllStringSubmatch(line, -1) {
			if label[1] != "le" {
				m.labels[label[1]] = true
			}
		}
	}
}

// scrapeEverything scrapes a broker with a tiered topic and a group, one with TLS, one with Kerberos,
// and a controller. Further nodes and transactions add values, but no metrics.
func scrapeEverything(t *testing.T) catalogue {
	t.Setenv("KRB5_CONFIG", os.DevNull)
	plain := show(t, Options{}, "millrace.bucket=file://"+t.TempDir(), noInitialDelay)
	plain.createTiered("orders")
	plain.produce("orders", 1)
	consumer := plain.client(kgo.ConsumeTopics("orders"))
	if err := consumer.PollFetches(within(t)).Err(); err != nil {
		t.Fatal(err)
	}
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 1, -1)
	wait.ForNoError(t, "the commit", func() error { return kadm.NewClient(consumer).CommitAllOffsets(within(t), "billing", offsets) })

	plain.create("pushed", 1)
	plain.pushEverything(t, "pushed", "app")

	plain.follow(show(t, Options{}))

	node, _ := startSecure(t)
	secure := listen(t, io.Discard, Options{})
	secure.Show(node.View())
	kerberos := show(t, Options{}, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512",
		`listener.name.sasl_plaintext.gssapi.sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="none" principal="a";`)

	controller := listen(t, io.Discard, Options{})
	controller.Show(startController(t).View())

	plain.restartConsumer("restarting", "orders")

	c := catalogue{}
	// A scrape leaves a group out if its coordinator answers late.
	wait.For(t, "a scrape with the lag of the group", func() bool {
		for _, server := range []*Server{plain.server, secure, kerberos.server, controller} {
			for _, path := range []string{"/metrics", "/metrics/detail"} {
				status, text := get(t, server, path)
				if status != http.StatusOK {
					t.Fatalf("%s: %d %s", path, status, text)
				}
				c.add(text)
			}
		}
		return c["kafka_consumergroup_lag"] != nil && c["millrace_group_records_rate"] != nil && c["millrace_bucket_backup_age_seconds"] != nil &&
			c["millrace_client_fetch_wait_seconds"] != nil
	})
	return c
}

// units gives the unit of a metric by its name, a blank and its help. The first match counts.
var units = []struct {
	pattern *regexp.Regexp
	unit    string
}{
	{regexp.MustCompile(`^\S+ 1 wh(en|ile) `), "0 or 1"},
	{regexp.MustCompile(`^\S+ 1, with |^go_info `), "always 1"},
	{regexp.MustCompile(`^\S+_seconds(_total)? `), "seconds"},
	{regexp.MustCompile(`in milliseconds`), "milliseconds"},
	{regexp.MustCompile(`^\S+(_bytes(in|out|rejected)?(_total)?|_log_size|(copy|fetch|size|lag)bytes(_total)?) `), "bytes"},
	{regexp.MustCompile(`^millrace_limit_`), "[bytes or count](limits.md#limits-that-fill-up)"},
	{regexp.MustCompile(`^\S+ Share of `), "ratio"},
	{regexp.MustCompile(`^\S+_percent `), "per cent"},
	{regexp.MustCompile(`^\S+_records_rate `), "records a second"},
	{regexp.MustCompile(`^\S+_bytes_per_second `), "bytes a second"},
	{regexp.MustCompile(`^\S+(_offset(_sum)?|_high_watermark) `), "offset"},
	{regexp.MustCompile(`^\S+_lag(_sum)? `), "records"},
	{regexp.MustCompile(`^\S+_leader `), "node id"},
	{regexp.MustCompile(`^\S+_epoch `), "epoch"},
	{regexp.MustCompile(``), "count"},
}

// item returns the entry of a metric in a list.
func (m *documented) item(name string) string {
	facts, help := m.kind, m.help
	for _, u := range units {
		if u.pattern.MatchString(name + " " + help) {
			facts += ", " + u.unit
			break
		}
	}
	if len(m.labels) > 0 {
		facts += "; by `" + strings.Join(slices.Sorted(maps.Keys(m.labels)), "`, `") + "`"
	}
	return page.Item(fmt.Sprintf("**`%s`** (%s): %s", name, facts, help))
}

func TestPageOfMetricsIsCurrent(t *testing.T) {
	effort.Costly(t)
	for _, file := range []string{"/proc/self/io", "/proc/self/net/netstat"} {
		if _, err := os.ReadFile(file); err != nil {
			t.Skipf("this kernel lacks the source of some metrics: %v", err)
		}
	}
	c := scrapeEverything(t)
	checkSourcesAreCovered(t, c)
	checkIntroduction(t, c)

	names := slices.Sorted(maps.Keys(c))
	var b strings.Builder
	for _, section := range []struct{ title, names string }{
		{"Metrics of Millrace", `^millrace_`},
		{"Names of kafka_exporter", `^kafka_(broker|consumergroup|topic)`},
		{"Names of the JMX exporter", `^kafka_`},
		{"The process and the Go runtime", ``},
	} {
		b.WriteString("\n## " + section.title + "\n")
		belongs := regexp.MustCompile(section.names).MatchString
		for _, name := range names {
			if belongs(name) {
				b.WriteString(c[name].item(name))
			}
		}
		names = slices.DeleteFunc(names, belongs)
	}
	page.Check(t, metricsPage, b.String(), *rewrite)
}

// checkSourcesAreCovered fails if the code names a metric that the scrapes have not shown.
func checkSourcesAreCovered(t *testing.T, c catalogue) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	literal := regexp.MustCompile(`"((?:millrace|kafka)_[a-z0-9_]*[a-z0-9])"`)
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range literal.FindAllStringSubmatch(string(source), -1) {
			if c[name[1]] == nil {
				t.Errorf("%s has the metric %s: make scrapeEverything show it", file, name[1])
			}
		}
	}
}

// checkIntroduction fails if the alerts use a metric that does not exist, or a label is not explained.
func checkIntroduction(t *testing.T, c catalogue) {
	text := page.Introduction(t, metricsPage)
	for _, name := range regexp.MustCompile(`\b(?:millrace|kafka|process)_[a-z0-9_]+`).FindAllString(text, -1) {
		if c[strings.TrimSuffix(name, "_bucket")] == nil && name != "kafka_exporter" {
			t.Errorf("%s names the metric %s, which does not exist", metricsPage, name)
		}
	}
	for name, m := range c {
		for label := range m.labels {
			if !strings.Contains(text, "`"+label+"`") {
				t.Errorf("%s does not explain the label %s of %s", metricsPage, label, name)
			}
		}
	}
}
