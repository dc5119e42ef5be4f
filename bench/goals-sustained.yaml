# The limits that `make bench-sustained` checks after ten minutes in each durability mode.

- {cell: L3-os, metric: anon_growth, limit: "<= 5 MB", reason: "Private memory must not grow with time."}
- {cell: L3-os, metric: tail_growth, limit: "<= 1.5", reason: "Latency must not grow with time."}

- {cell: L3-replicated, metric: anon_growth, limit: "<= 5 MB", reason: "Private memory must not grow with time."}
- {cell: L3-replicated, metric: tail_growth, limit: "<= 1.5", reason: "Latency must not grow with time."}

- {cell: L3-fsync, metric: anon_growth, limit: "<= 5 MB", reason: "Private memory must not grow with time."}
- {cell: L3-fsync, metric: tail_growth, limit: "<= 1.5", reason: "Latency must not grow with time."}
