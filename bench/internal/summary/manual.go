package summary

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// productionPage is the page of the manual with the sizing.
const productionPage = "docs/production.md"

// Ids of the rows with the memory under load, without and with a consumer that lags.
const (
	LoadedMemoryID  = "footprint-load"
	LaggingMemoryID = "footprint-load-lagging"
)

// Ids of further rows.
const (
	RestartID       = "restart-kill"
	ProductionCPUID = "production-cpu"
	SustainedID     = "sustained-volume"
	fourGroupsCPUID = "readers-groups-cpu"
)

// How the generated parts of productionPage begin. Each ends before the next empty line.
const (
	restartStart = "The start takes longer"
	memoryStart  = "A node needs little memory."
	sizingStart  = "| load, with one group |"
	groupStart   = "Each further consumer group"
	exampleStart = "| CPU |"
	iopsStart    = "Each busy replica is synced"
)

// addManual adds root's productionPage to the files, with new figures.
func (s *Summary) addManual(files map[string]string, root string) error {
	text, err := os.ReadFile(filepath.Join(root, productionPage))
	if err != nil {
		return err
	}
	page := string(text)
	parts := map[string]string{restartStart: s.restart(), memoryStart: s.memory(), sizingStart: s.sizing(),
		groupStart: s.furtherGroup(), exampleStart: s.exampleCores(), iopsStart: s.replicaIOPS()}
	for start, part := range parts {
		before, rest, _ := strings.Cut(page, start)
		_, after, found := strings.Cut(rest, "\n\n")
		if !found {
			return fmt.Errorf("%s has no %q before another paragraph", productionPage, start)
		}
		page = before + part + "\n" + after
	}
	files[productionPage] = page
	return nil
}

// memory returns the paragraph about the memory of a node.
func (s *Summary) memory() string {
	text := memoryStart
	loaded, hasLoaded := s.row(LoadedMemoryID)
	lagging, hasLagging := s.row(LaggingMemoryID)
	if hasLoaded && hasLagging {
		text += fmt.Sprintf(" %s a node has %s of private memory, and %s if a consumer lags. "+
			"That was measured with one replica and without TLS.",
			linkTo("At 100 MB/s", "start-and-memory"), format(loaded.mean(1), loaded.Unit), format(lagging.mean(1), lagging.Unit))
	}
	return wrap(text+" The part that grows is the [write buffers](page-cache.md#write-buffers), which take at most an eighth of the "+
		"memory at any throughput.", "")
}

// linkTo returns a link to a subsection of BENCHMARKS.md, which exists only if its table was measured.
func linkTo(text, anchor string) string { return "[" + text + "](../BENCHMARKS.md#" + anchor + ")" }

// restart returns the end of the paragraph about the start after a crash.
func (s *Summary) restart() string {
	text := restartStart + " with many busy partitions, and after a power cut, when all this comes from the disk."
	if r, ok := s.row(RestartID); ok {
		text += fmt.Sprintf(" With 1,000 partitions, %s took %s.", linkTo("a start after `kill -9`", "a-start-after-a-crash"), r.cell(1))
	}
	return wrap(text, "")
}

// groupCores returns the cores for each 10 MB/s that a further group reads. It charges the groups
// with all CPU time of their run, because the difference to another run is too small to measure
// reliably. The row has seconds for a GB, and 10 MB are a hundredth of that.
func (s *Summary) groupCores() (cores float64, ok bool) {
	const groups = 4
	r, ok := s.row(fourGroupsCPUID)
	return hundredths(r.mean(1) / groups / 100), ok
}

// furtherGroup returns the paragraph about the CPU time of a consumer group.
func (s *Summary) furtherGroup() string {
	cores, ok := s.groupCores()
	if !ok {
		return groupStart + " needs CPU time, which has not been measured yet.\n"
	}
	return wrap(fmt.Sprintf("%s adds *group* = %.2f cores per 10 MB/s that it reads. This estimate is a quarter of the whole CPU time of %s, "+
		"so it includes a share of the writes, but no TLS. It holds for batches of 16 KiB, and smaller ones cost more.",
		groupStart, cores, linkTo("a broker with four groups", "many-readers")), "")
}

// exampleCores returns the last row of the example: 60 MB/s on three nodes, with three replicas and
// two groups. The other rows do not depend on a measurement.
func (s *Summary) exampleCores() string {
	const rate, nodes = 60, 3
	sizings := s.table(SizingTable).Sizings
	at := slices.IndexFunc(sizings, func(z Sizing) bool { return z.Batches && z.nodes() == nodes && len(z.Points) >= 2 })
	group, hasGroup := s.groupCores()
	if at < 0 || !hasGroup {
		return exampleStart + " not measured yet | - |\n"
	}
	fixed, variable := sizings[at].coefficients()
	cores := math.Round(20*(fixed+variable*rate/10+group*rate/nodes/10)) / 10
	return fmt.Sprintf("%s 2 × (%.2f + %.2f × %d/10 + %.2f × %d/10) = %.1f | %.0f cores |\n",
		exampleStart, fixed, variable, rate, group, rate/nodes, cores, max(2, math.Ceil(cores)))
}

// replicaIOPS returns the paragraph about the IOPS of a busy replica.
func (s *Summary) replicaIOPS() string {
	text := iopsStart + " at a checkpoint, which comes at least every 25 s, and sooner at a higher throughput, because the journal " +
		"fills. So the second term grows with *W*. It matters only with thousands of replicas."
	var points []string
	for _, p := range s.table(SizingTable).ReplicaIOPS {
		points = append(points, fmt.Sprintf("%.2f IOPS at %g MB/s", p.IOPS, p.Rate))
	}
	if points != nil {
		text += " With 3,000 on one broker, each added " + strings.Join(points, " and ") + "."
	}
	return wrap(text, "")
}
