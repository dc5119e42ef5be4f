package groupcmd

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/base/csvtext"
	"github.com/millrace/millrace/internal/base/textfile/textfiletest"
	"github.com/millrace/millrace/internal/client"
)

func TestOffsetsInAllForms(t *testing.T) {
	for _, text := range []string{"t,0,5\nt,1,7\n", `{"partitions":[{"topic":"t","partition":1,"offset":7}]}`} {
		for form, file := range textfiletest.Files(t, text) {
			if got, err := readOffsets(file, "g"); err != nil || got["t"][1] != 7 {
				t.Errorf("%s: got %v, %v", form, got, err)
			}
		}
	}
}

func TestReadOffsets(t *testing.T) {
	want := client.Partitions[int64]{"orders": {0: 5, 1: 7}}
	for name, text := range map[string]string{
		"kafka without group": "orders,0,5\norders,1,7\n",
		"kafka with group":    "payment,orders,0,5\nother,orders,0,99\n\"payment\",\"orders\",1,7\n",
		"group lag":           "group,topic,partition,committed_offset,start_offset,end_offset,lag\npayment,orders,0,5,0,9,4\nother,orders,1,3,0,9,4\npayment,orders,1,7,0,9,2\npayment,orders,2,,0,9,\n",
		"a spreadsheet's":     "\ufeffTopic;Partition;Offset\r\norders;0;5\r\norders;1;7\r\n",
		"own columns":         "topic,partition,offset\norders,0,5\norders,1,7\norders,2,-\n",
		"group seek":          `{"partitions":[{"topic":"orders","partition":0,"committed_offset":1,"new_offset":5},{"topic":"orders","partition":1,"new_offset":7}]}`,
		"group describe":      `{"groups":[{"name":"other","partitions":[{"topic":"orders","partition":3,"committed_offset":1}]},{"name":"payment","partitions":[{"topic":"orders","partition":0,"committed_offset":5},{"topic":"orders","partition":1,"committed_offset":7},{"topic":"orders","partition":2,"committed_offset":null}]}]}`,
		"kafka's JSON":        ` {"version":1,"partitions":[{"topic":"orders","partition":0,"offset":5},{"topic":"orders","partition":1,"offset":7}]}`,
	} {
		file := filepath.Join(t.TempDir(), "offsets")
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if got, err := readOffsets(file, "payment"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v, %v, want %v", name, got, err, want)
		}
	}
	for _, text := range []string{"orders,0", "orders,-1,5", "orders,0,-5", "orders,zero,5", `{"partitions":[{"topic":"orders","partition":0,"offset":-5}]}`, `{`, `{"partitions":7}`, ",0,5", "\"orders,0,5"} {
		file := filepath.Join(t.TempDir(), "offsets")
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if got, err := readOffsets(file, "payment"); err == nil {
			t.Errorf("%q: %v, want an error", text, got)
		}
	}
}

// The name of a group is read back unchanged, even if a spreadsheet would take it for a formula.
func TestOffsetsOfOddGroupsAreReadBack(t *testing.T) {
	for _, group := range []string{`=HYPERLINK("http://x","y")`, "-1", "\t@x", " =x ", "#x", "a;=1", "'=x", "two\nlines"} {
		var b strings.Builder
		w := csvtext.NewWriter(&b)
		w.Row(csvtext.Text(group), csvtext.Text("-t"), "0", "5")
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if got, err := parseOffsetsCSV([]byte(b.String()), group); err != nil || got["-t"][0] != 5 {
			t.Errorf("%q: %q gives %v, %v", group, b.String(), got, err)
		}
	}
}
