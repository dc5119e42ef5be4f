# The limits that `make gate` checks for the workloads of the suite smoke. They are absolute and
# several times the values of a quiet machine with two processors, so that only mistakes exceed them
# and not other programs. `bench ab` and the matrix measure the speed itself. System calls and memory
# do not depend on the speed of the machine, so their limits are closer. broker/alloc_test.go checks
# the allocations.

- {cell: P1-64k, metric: calls_per_request, limit: "<= 8", needs: strace, reason: "A large request needs one wake-up, several reads, one write to the log and one response."}
- {cell: P1-64k, metric: cpu_per_gb, limit: "<= 8s", reason: "Kafka needs half of this processor time on such a machine."}
- {cell: P1-64k, metric: rss_anon, limit: "<= 64 MB", reason: "The goal is at most 64 MB of memory under load."}
- {cell: P1-64k, metric: throughput, limit: ">= 10 MB/s", reason: "A lower throughput means that requests wait for a timer."}

- {cell: P2-16p-50c, metric: calls_per_request, limit: "<= 4", needs: strace, reason: "Many requests share one wake-up."}
- {cell: P2-16p-50c, metric: cpu_per_request, limit: "<= 40us", reason: "Kafka needs less processor time than this for a request."}
- {cell: P2-16p-50c, metric: rss_anon, limit: "<= 64 MB", reason: "The goal is at most 64 MB of memory under load."}

- {cell: L1-10k, metric: cpu_per_request, limit: "<= 150us", reason: "Kafka needs less processor time than this to receive a record and deliver it."}
- {cell: L1-10k, metric: e2e.p50, limit: "<= 20ms", reason: "A record must not wait for a timer on its way to the consumer."}
- {cell: L1-10k, metric: rss_anon, limit: "<= 64 MB", reason: "The goal is at most 64 MB of memory under load."}

- {cell: S1, metric: first_ack, limit: "<= 1s", reason: "The goal is 15 ms. A start of one second means that the broker waits for something."}

- {cell: I1-1000, metric: cores, limit: "<= 0.05", reason: "Idle connections must need no processor time."}
- {cell: I1-1000, metric: rss_anon, limit: "<= 24 MB", reason: "An idle broker uses 8 MB, and each connection adds less than 2 KB. The rest is reserve."}

- {cell: Z1-churn, metric: e2e.p50, limit: "<= 50ms", reason: "Connections that open and close must not delay the other clients."}
- {cell: Z1-churn, metric: rss_anon, limit: "<= 64 MB", reason: "Closed connections must not keep memory."}

- {cell: L3-os-20s, metric: cpu_per_request, limit: "<= 600us", reason: "A batch of 16 KB needs about 150 us to be stored and delivered."}
- {cell: L3-os-20s, metric: e2e.p99, limit: "<= 500ms", reason: "Flushes, allocations and new segments must not stop the requests."}
- {cell: L3-os-20s, metric: rss_anon, limit: "<= 32 MB", reason: "Private memory must not grow with the gigabyte that was written."}
