# The limits that `make gate` checks for a cluster of three brokers, with cells of the suite replicas.
# The figures are those of all three brokers together. As in goals.yaml, the limits are several times
# the values of a quiet machine, and those of counts are closer. Tests in replica and internal/peer
# check that a batch allocates nothing.

- {cell: R3-20mb, metric: calls_per_request, limit: "<= 130", needs: strace, reason: "A batch for three replicas needs 45 system calls: reads, writes, acknowledgements and wake-ups."}
- {cell: R3-20mb, metric: switches_per_request, limit: "<= 45", reason: "A batch for three replicas needs about 18 context switches. More mean additional wake-ups."}
- {cell: R3-20mb, metric: cpu_per_request, limit: "<= 4ms", reason: "Kafka needs 1.1 ms of processor time for such a batch."}
- {cell: R3-lone, metric: switches_per_request, limit: "<= 20", reason: "A record for three replicas needs about 7 context switches."}
