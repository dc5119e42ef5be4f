package cgroup

import (
	"testing"
	"testing/fstest"
)

func TestRead(t *testing.T) {
	for _, c := range []struct {
		name, groups string
		files        map[string]string
		want         Limits
	}{
		{"no control groups", "", nil, Limits{}},
		{"version 2 without limits", "0::/\n", map[string]string{"memory.max": "max\n", "cpu.max": "max 100000\n"}, Limits{}},
		{"a container of version 2", "0::/\n", map[string]string{"memory.max": "268435456\n", "cpu.max": "50000 100000\n"}, Limits{256 << 20, 0.5}},
		{"a unit below a slice with lower limits", "0::/a.slice/b.service\n", map[string]string{
			"a.slice/memory.high": "1000\n", "a.slice/cpu.max": "150000 100000\n",
			"a.slice/b.service/memory.max": "2000\n", "a.slice/b.service/cpu.max": "400000 100000\n"}, Limits{1000, 1.5}},
		{"version 1 without limits", "4:memory:/\n3:cpu,cpuacct:/\n", map[string]string{
			"memory/memory.limit_in_bytes": "9223372036854771712\n", "cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, Limits{}},
		{"a container of version 1", "4:memory:/docker/abc\n3:cpu,cpuacct:/docker/abc\n2:cpuset:/\n0::/\n", map[string]string{
			"memory/memory.limit_in_bytes": "536870912\n", "cpu/cpu.cfs_quota_us": "200000\n", "cpu/cpu.cfs_period_us": "100000\n"}, Limits{512 << 20, 2}},
		{"a limit above a container of version 1", "4:memory:/ecs/task/abc\n", map[string]string{
			"memory/memory.limit_in_bytes": "9223372036854771712\n",
			"memory/memory.stat":           "rss 4096\nhierarchical_memory_limit 134217728\nhierarchical_memsw_limit 268435456\n"}, Limits{MemoryBytes: 128 << 20}},
		{"a group outside the namespace", "0::/../other\n", map[string]string{"memory.max": "1000\n"}, Limits{MemoryBytes: 1000}},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.groups)}}
		for name, text := range c.files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := Read(root); got != c.want {
			t.Errorf("%s: %+v, not %+v", c.name, got, c.want)
		}
	}
}
