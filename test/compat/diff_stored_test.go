//go:build compat

package compat

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	useStored = flag.Bool("diff.stored", false, "start no Kafka, and compare with its answers in testdata/kafka")
	recording = flag.Bool("diff.record", false, "write the answers of the live Kafka to testdata/kafka")
)

const renewAnswers = "`make compat-answers` asks a live Kafka and renews testdata/kafka"

// storedAnswers has the normalised answers of Apache Kafka for one test. The directory
// testdata/kafka/NAME has a file for each conversation:
//
//	003 Metadata v12, a topic→5d41402a      the label, and the checksum of the request
//	→Topics["a"].→ErrorCode=0→Topic="a"     the start of a path, and the fields below it
//	004 Metadata v13, a topic→7d793037
//	→like 003 Metadata v12, a topic         the same fields as an earlier answer
//
// The arrow stands for a tab.
type storedAnswers struct {
	dir       string
	explained explanationTable
}

func answersOf(name string, explained explanationTable) storedAnswers {
	return storedAnswers{filepath.Join("testdata", "kafka", name), explained}
}

// check compares the conversation of the broker under test with that of Kafka. If live is nil, it
// uses the stored answers. Otherwise it also checks that they are still true, or renews them.
func (s storedAnswers) check(t *testing.T, name string, live, other *talk) {
	t.Helper()
	kafka, hint := live, ""
	if live == nil {
		kafka, other = s.load(t, name), other.shortened()
		hint = "\n  This answer of Kafka is stored. If the requests have changed, " + renewAnswers + "."
		if label := firstChangedRequest(kafka, other); label != "" {
			t.Errorf("the request %q is not the one that Kafka has answered: %s", label, renewAnswers)
		}
	}
	if *showAnswers {
		t.Log("\n" + kafka.String())
	}
	if n := len(kafka.exchanges); n > 0 && kafka.exchanges[n-1].label == lastExchange {
		t.Fatalf("the conversation with Kafka has ended early: %v", kafka.exchanges[n-1].lines)
	}
	for _, e := range kafka.exchanges {
		if slices.Contains(e.lines, line{"answer", "none"}) {
			t.Fatalf("Kafka has not answered %q within %v", e.label, answerLimit)
		}
	}
	for _, d := range compare(kafka, other) {
		if !s.explained.cover(name, d) {
			t.Errorf("%s\n  kafka:    %s\n  millrace: %s%s", d.at, d.kafka, d.other, hint)
			hint = ""
		}
	}
	switch {
	case live == nil:
	case *recording:
		s.save(t, name, live, other)
	default:
		for _, d := range compare(s.load(t, name), live.shortened()) {
			if !s.explained.coverField(name, d.at) { // such a field may contain an id or a port
				t.Errorf("a stored answer is no longer true: %s\n  stored: %s\n  live:   %s\n  %s", d.at, d.kafka, d.other, renewAnswers)
			}
		}
	}
}

// versions returns the versions of each API that Kafka advertises. If live is nil, it returns the
// stored ones.
func (s storedAnswers) versions(t *testing.T, live *side) map[int16][2]int16 {
	t.Helper()
	if live != nil {
		if *recording {
			var text strings.Builder
			for _, key := range slices.Sorted(maps.Keys(live.versions)) {
				fmt.Fprintln(&text, key, live.versions[key][0], live.versions[key][1])
			}
			s.write(t, "api-versions", text.String())
		}
		return live.versions
	}
	all := map[int16][2]int16{}
	for row := range strings.Lines(s.read(t, "api-versions")) {
		var key, first, last int16
		if _, err := fmt.Sscan(row, &key, &first, &last); err != nil {
			t.Fatalf("%s/api-versions.txt: %q: %v", s.dir, row, err)
		}
		all[key] = [2]int16{first, last}
	}
	return all
}

// checkSettings fails if Kafka gave its stored answers with other settings.
func (s storedAnswers) checkSettings(t *testing.T, settings []string) {
	t.Helper()
	text := strings.Join(settings, "\n") + "\n"
	if *recording {
		s.write(t, "broker-settings", text)
	} else if s.read(t, "broker-settings") != text {
		t.Fatalf("the settings of the brokers differ from %s/broker-settings.txt: %s", s.dir, renewAnswers)
	}
}

func (s storedAnswers) read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(s.dir, name+".txt"))
	if errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("no answers of Kafka are stored for %q: %s", name, renewAnswers)
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

func (s storedAnswers) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.dir, name+".txt"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

var (
	escape    = strings.NewReplacer("\t", "␉", "\n", "␊", "\r", "␍").Replace
	unescape  = strings.NewReplacer("␉", "\t", "␊", "\n", "␍", "\r").Replace
	lastField = regexp.MustCompile(`[\w -]*$`)
)

// save writes Kafka's conversation. It keeps the checksum of a request only if the other broker got
// the same request, because some requests repeat a value that the broker has chosen.
func (s storedAnswers) save(t *testing.T, name string, kafka, other *talk) {
	t.Helper()
	var text strings.Builder
	earlier := map[string]string{} // label of the first answer, by its fields
	for i, e := range kafka.shortened().exchanges {
		text.WriteString(escape(e.label))
		if e.request != "" && i < len(other.exchanges) && other.exchanges[i].request == e.request {
			text.WriteString("\t" + e.request)
		}
		fields := formatFields(e.lines)
		if label, ok := earlier[fields]; !ok {
			earlier[fields] = e.label
		} else if like := "\n\tlike " + escape(label); len(like) < len(fields) {
			fields = like
		}
		text.WriteString(fields + "\n")
	}
	s.write(t, name, text.String())
	if lost := compare(kafka.shortened(), s.load(t, name)); len(lost) > 0 {
		t.Errorf("the file does not give back the answers: %v", lost)
	}
}

// formatFields puts neighbouring fields of the same struct on one line.
func formatFields(lines []line) string {
	var text strings.Builder
	parent := ""
	for i, l := range lines {
		field := lastField.FindString(l.path)
		if p := strings.TrimSuffix(l.path, field); i == 0 || p != parent {
			parent = p
			text.WriteString("\n\t" + escape(parent))
		}
		text.WriteString("\t" + field + "=" + escape(l.value))
	}
	return text.String()
}

func (s storedAnswers) load(t *testing.T, name string) *talk {
	t.Helper()
	c := &talk{name: name}
	for row := range strings.Lines(s.read(t, name)) {
		cells := strings.Split(strings.TrimSuffix(row, "\n"), "\t")
		if cells[0] != "" {
			c.exchanges = append(c.exchanges, &exchange{label: unescape(cells[0]), request: strings.Join(cells[1:], "")})
			continue
		}
		if len(cells) < 2 || len(c.exchanges) == 0 {
			t.Fatalf("%s/%s.txt: the line %q belongs to no answer", s.dir, name, row)
		}
		e := c.exchanges[len(c.exchanges)-1]
		if len(cells) == 2 {
			label := unescape(strings.TrimPrefix(cells[1], "like "))
			i := slices.IndexFunc(c.exchanges, func(e *exchange) bool { return e.label == label })
			if i < 0 {
				t.Fatalf("%s/%s.txt: there is no earlier answer %q", s.dir, name, label)
			}
			e.lines = c.exchanges[i].lines
		}
		for _, cell := range cells[2:] {
			field, value, _ := strings.Cut(cell, "=")
			e.lines = append(e.lines, line{unescape(cells[1]) + field, unescape(value)})
		}
	}
	return c
}

// shortened returns the conversation with a checksum in place of the end of each long value, and in
// place of each text that documents a setting.
func (c *talk) shortened() *talk {
	const keep = 200
	short := &talk{name: c.name}
	for _, e := range c.exchanges {
		lines := slices.Clone(e.lines)
		for i, l := range lines {
			switch {
			case strings.HasSuffix(l.path, ".Documentation") && l.value != "null":
				lines[i].value = "a text with checksum " + checksum(l.value)
			case len(l.value) > keep && e.label != lastExchange:
				lines[i].value = fmt.Sprintf("%s... %d bytes with checksum %s", strings.ToValidUTF8(l.value[:keep], ""), len(l.value), checksum(l.value))
			}
		}
		short.exchanges = append(short.exchanges, &exchange{label: e.label, request: e.request, lines: lines})
	}
	return short
}

func checksum(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:4])
}

// requestChecksum returns a checksum of the normalised request. It leaves out record batches and
// the messages of SASL, because they contain producer ids, times and nonces.
func requestChecksum(s *side, req kmsg.Request) string {
	var lines []line
	newNames(s).walk("", reflect.ValueOf(req).Elem(), &lines)
	lines = slices.DeleteFunc(lines, func(l line) bool {
		return strings.HasSuffix(l.path, "Records") || l.path == "SASLAuthBytes"
	})
	return checksum(fmt.Sprint(lines))
}

// firstChangedRequest returns the label of the first request that differs from the stored one.
func firstChangedRequest(stored, other *talk) string {
	for i, e := range other.exchanges {
		if e.label == lastExchange {
			return "" // compare reports why the conversation has ended
		}
		if i >= len(stored.exchanges) {
			return e.label
		}
		if was := stored.exchanges[i]; was.label != e.label || (was.request != "" && was.request != e.request) {
			return e.label
		}
	}
	return ""
}

// The files give back every answer, and a changed request is noticed.
func TestStoredAnswers(t *testing.T) {
	answer := []line{{"ErrorCode", "0"}, {`Topics["a.b=c"].Name`, `"a=b"`}, {`Topics["a.b=c"].Partitions[0]`, "a\tb\nc"}, {"two words", ""}}
	kafka := &talk{exchanges: []*exchange{{"first", "1111", answer}, {"again", "2222", answer}, {"empty", "", nil}}}
	other := &talk{exchanges: []*exchange{{"first", "1111", nil}, {"again", "its own", nil}, {"empty", "", nil}}}
	s := storedAnswers{dir: t.TempDir()}
	s.save(t, "talk", kafka, other)
	stored := s.load(t, "talk")
	if stored.String() != kafka.String() {
		t.Errorf("saved:\n%sloaded:\n%s", kafka, stored)
	}
	if got := firstChangedRequest(stored, other); got != "" {
		t.Errorf("the request %q counts as changed", got)
	}
	other.exchanges[0].request = "3333"
	if got := firstChangedRequest(stored, other); got != "first" {
		t.Errorf("the changed request is %q, want first", got)
	}
}
