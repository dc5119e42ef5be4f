package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/bench/host"
)

// read returns the present figures of node i. Those that the error concerns are 0.
func (c *cluster) read(ctx context.Context, i int) (n node, err error) {
	proc := fmt.Sprint("/proc/", c.nodes[i].Cmd.Process.Pid)
	status, errStatus := os.ReadFile(proc + "/status")
	maps, errMaps := os.ReadFile(proc + "/maps")
	descriptors, errDescriptors := os.ReadDir(proc + "/fd")
	metrics, errMetrics := scrape(ctx, c.nodes[i].Admin)
	n = node{
		Memory: sumOf(string(status), "RssAnon:", "") << 10, Threads: sumOf(string(status), "Threads:", ""),
		Descriptors: int64(len(descriptors)), Mappings: int64(bytes.Count(maps, []byte("\n"))),
		Goroutines: sumOf(metrics, "go_goroutines ", ""), ISRShrinks: sumOf(metrics, "millrace_isr_shrinks_total ", ""),
	}
	for topic, name := range topicNames {
		n.LogBytes[topic] = sumOf(metrics, "kafka_log_log_size{", `topic="`+name+`"`)
	}
	n.Disk, err = diskUse(c.dataDirs[i])
	return n, errors.Join(errStatus, errMaps, errDescriptors, errMetrics, err)
}

// sumOf adds the second fields of the lines that begin with prefix and contain label.
func sumOf(text, prefix, label string) (sum int64) {
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, prefix) || !strings.Contains(line, label) {
			continue
		}
		if fields := strings.Fields(line); len(fields) > 1 {
			v, _ := strconv.ParseFloat(fields[1], 64) // 0 stands for a missing figure
			sum += int64(v)
		}
	}
	return sum
}

func scrape(ctx context.Context, address string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", request.URL, response.Status)
	}
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

// diskUse returns the bytes of the blocks that the files below dir occupy.
func diskUse(dir string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if err == nil {
			sum += info.Sys().(*syscall.Stat_t).Blocks * 512
		} else if !errors.Is(err, fs.ErrNotExist) { // the node deletes files during the walk
			return err
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return sum, nil
}

// sharesOf divides the time of the machine. The last of the processes is the generator.
func sharesOf(m host.Machine, processes []host.Usage) cpuShares {
	if m.Capacity() <= 0 {
		return cpuShares{}
	}
	share := func(d time.Duration) float64 { return round(100 * float64(max(0, d)) / float64(m.Capacity())) }
	var nodes time.Duration
	for i := range nodeCount {
		nodes += processes[i].CPU()
	}
	generator := processes[nodeCount].CPU()
	return cpuShares{
		Nodes: share(nodes), Generator: share(generator), Kernel: share(m.Kernel + m.Interrupt),
		Others: share(m.Others(nodes + generator)), Stolen: share(m.Steal),
	}
}
