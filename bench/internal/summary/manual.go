package summary

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Pages of the manual that have a table from the summary.
const (
	measuringPage  = "docs/bench.md"
	productionPage = "docs/production.md"
)

// addManual adds the pages of root's manual to the files, with new tables.
func (s *Summary) addManual(files map[string]string, root string) error {
	for path, table := range map[string]string{measuringPage: s.stolenTime(), productionPage: s.sizing()} {
		text, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			return err
		}
		head, _, _ := strings.Cut(table, "\n")
		before, rest, _ := strings.Cut(string(text), head)
		_, after, found := strings.Cut(rest, "\n\n")
		if !found {
			return fmt.Errorf("%s has no table with the head %q before a paragraph", path, head)
		}
		files[path] = before + table + "\n" + after
	}
	return nil
}

// stolenRows is the length of the table of stolen time. The summary has all loads.
const stolenRows = 5

// stolenTime returns the table of the loads in which the hypervisor took the most time.
func (s *Summary) stolenTime() string {
	rows := [][]string{{"most stolen time", Brokers[0], Brokers[1]}}
	loads := s.all().Usage
	slices.SortStableFunc(loads, func(a, b Usage) int { return cmp.Compare(slices.Max(b.Stolen[:]), slices.Max(a.Stolen[:])) })
	for _, u := range loads[:min(len(loads), stolenRows)] {
		rows = append(rows, []string{u.Label, fmt.Sprintf("%.1f %%", 100*u.Stolen[0]), fmt.Sprintf("%.1f %%", 100*u.Stolen[1])})
	}
	return markdown(rows)
}

// sizedWork is the work of a second in each of sizedLoads, in GB or in millions of records. The
// rows of the summary have the seconds of CPU for one such unit.
const sizedWork = 0.01

// sizedLoads has the rows of the table for sizing, with the ids of their figures.
var sizedLoads = []struct{ id, label string }{
	{"cpu", "10 MB/s in batches of 16 KiB, one replica"},
	{"tls", "the same over TLS"},
	{"replicas", "the same without TLS, with three replicas"},
	{"single", "10,000 single records a second, one replica"},
}

// sizing returns the table of the cores that Millrace needs for some loads.
func (s *Summary) sizing() string {
	rows := [][]string{{"load, with one consumer", "cores of all brokers together"}}
	all := s.all().Rows
	for _, l := range sizedLoads {
		cores := "-"
		if at := slices.IndexFunc(all, func(r Row) bool { return r.ID == l.id }); at >= 0 && !all[at].Behind[1] {
			cores = fmt.Sprintf("%.2f", all[at].mean(1)*sizedWork)
		}
		rows = append(rows, []string{l.label, cores})
	}
	return markdown(rows)
}
