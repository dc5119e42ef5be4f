package admin

import (
	"runtime"
	"runtime/debug"
	gometrics "runtime/metrics"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// fromRuntime lists the metrics that are sums of values of the package runtime/metrics. Names and
// meanings are those of Prometheus' client for Go. runtime.ReadMemStats has most of these values,
// too, but it stops all goroutines.
var fromRuntime = [...]struct{ name, help, sumOf string }{
	{"go_gc_gogc_percent", "Growth of the heap that starts a garbage collection: GOGC, by default 100. With GOGC=off it is the largest uint64.",
		"/gc/gogc:percent"},
	{"go_gc_gomemlimit_bytes", "Memory limit of the Go runtime. Without a limit it is the largest int64.", "/gc/gomemlimit:bytes"},
	{"go_memstats_alloc_bytes", "Bytes of heap objects that have not been freed.", heapObjects},
	{"go_memstats_alloc_bytes_total", "Bytes that have been allocated on the heap, freed or not.", "/gc/heap/allocs:bytes"},
	{"go_memstats_buck_hash_sys_bytes", "Bytes of the tables of profiles.", classes + "profiling/buckets:bytes"},
	{"go_memstats_frees_total", "Heap objects that have been freed.", "/gc/heap/frees:objects" + tinyObjects},
	{"go_memstats_gc_sys_bytes", "Bytes of the metadata of the garbage collector.", classes + "metadata/other:bytes"},
	{"go_memstats_heap_alloc_bytes", "The same as go_memstats_alloc_bytes.", heapObjects},
	{"go_memstats_heap_idle_bytes", "Bytes of the heap in spans without objects.", heapIdle},
	{"go_memstats_heap_inuse_bytes", "Bytes of the heap in spans with objects.", heapInUse},
	{"go_memstats_heap_objects", "Heap objects that have not been freed.", "/gc/heap/objects:objects"},
	{"go_memstats_heap_released_bytes", "Bytes of the heap that were given back to the operating system.", heapReleased},
	{"go_memstats_heap_sys_bytes", "Bytes of the heap, idle or in use.", heapInUse + " " + heapIdle},
	{"go_memstats_mallocs_total", "Heap objects that have been allocated, freed or not.", "/gc/heap/allocs:objects" + tinyObjects},
	{"go_memstats_mcache_inuse_bytes", "Bytes of the runtime's mcache structures that are in use.", mcacheInUse},
	{"go_memstats_mcache_sys_bytes", "Bytes for mcache structures, free or in use.", mcacheInUse + " " + classes + "metadata/mcache/free:bytes"},
	{"go_memstats_mspan_inuse_bytes", "Bytes of the runtime's mspan structures that are in use.", mspanInUse},
	{"go_memstats_mspan_sys_bytes", "Bytes for mspan structures, free or in use.", mspanInUse + " " + classes + "metadata/mspan/free:bytes"},
	{"go_memstats_next_gc_bytes", "Size of the heap at which the next garbage collection should end.", "/gc/heap/goal:bytes"},
	{"go_memstats_other_sys_bytes", "Bytes of the other structures of the runtime.", classes + "other:bytes"},
	{"go_memstats_stack_inuse_bytes", "Bytes of the stacks that the runtime has allocated.", stacks},
	{"go_memstats_stack_sys_bytes", "Bytes of all stacks, also those of the operating system.", stacks + " " + classes + "os-stacks:bytes"},
	{"go_memstats_sys_bytes", "Bytes that the runtime has mapped, resident or not.", classes + "total:bytes"},
	{"go_sched_gomaxprocs_threads", "Threads that may run Go code at the same time: GOMAXPROCS.", "/sched/gomaxprocs:threads"},
}

const (
	classes      = "/memory/classes/"
	heapObjects  = classes + "heap/objects:bytes"
	heapInUse    = heapObjects + " " + classes + "heap/unused:bytes"
	heapReleased = classes + "heap/released:bytes"
	heapIdle     = heapReleased + " " + classes + "heap/free:bytes"
	stacks       = classes + "heap/stacks:bytes"
	mcacheInUse  = classes + "metadata/mcache/inuse:bytes"
	mspanInUse   = classes + "metadata/mspan/inuse:bytes"
	// tinyObjects share a block with others. They count as allocated and as freed.
	tinyObjects = " /gc/heap/tiny/allocs:objects"
)

// goRuntime writes the series of the Go runtime.
func goRuntime(out *sink) {
	var samples []gometrics.Sample
	for i := range fromRuntime {
		for name := range strings.FieldsSeq(fromRuntime[i].sumOf) {
			samples = append(samples, gometrics.Sample{Name: name})
		}
	}
	gometrics.Read(samples) // in one call, so that the sums agree with each other
	for i := range fromRuntime {
		m, sum := &fromRuntime[i], 0.0
		for range strings.FieldsSeq(m.sumOf) {
			sum += float64(samples[0].Value.Uint64())
			samples = samples[1:]
		}
		if strings.HasSuffix(m.name, "_total") {
			out.counter(m.name, m.help, sum)
		} else {
			out.gauge(m.name, m.help, sum)
		}
	}
	// Only the protobuf format shows these units.
	out.families["go_gc_gogc_percent"].Unit = new("percent")
	out.families["go_gc_gomemlimit_bytes"].Unit = new("bytes")
	out.families["go_sched_gomaxprocs_threads"].Unit = new("threads")
	threads, _ := runtime.ThreadCreateProfile(nil)
	out.gauge("go_threads", "Threads that the runtime has created.", float64(threads))
	out.gauge("go_goroutines", "Goroutines that exist.", float64(runtime.NumGoroutine()))
	out.gauge("go_info", "The version of Go.", 1, "version", runtime.Version())
	garbageCollections(out)
}

func garbageCollections(out *sink) {
	const steps = 4 // the quantiles are 0, 0.25, 0.5, 0.75 and 1
	stats := debug.GCStats{PauseQuantiles: make([]time.Duration, steps+1)}
	debug.ReadGCStats(&stats)
	pauses := &dto.Summary{SampleCount: new(uint64(stats.NumGC)), SampleSum: new(stats.PauseTotal.Seconds())}
	for i, pause := range stats.PauseQuantiles {
		pauses.Quantile = append(pauses.Quantile, &dto.Quantile{Quantile: new(float64(i) / steps), Value: new(pause.Seconds())})
	}
	out.add(dto.MetricType_SUMMARY, "go_gc_duration_seconds", "Time for which a garbage collection has stopped all goroutines.", nil).Summary = pauses
	out.gauge("go_memstats_last_gc_time_seconds", "End of the last garbage collection, since 1970.", float64(stats.LastGC.UnixNano())/1e9)
}
