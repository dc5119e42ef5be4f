// The JSON of the routes. The Go types of the package console define it.

/** An integer. The server sends it as a string if a number would round it. */
type Int = number | string;
type Params = Record<string, string>;
type View = import("preact").ComponentChildren;
interface Problem { code: string; message: string; hint?: string }
interface List<T> { rows: T[]; more: number; problem: Problem | null }
interface Session { needs_login: boolean; user: string; node: number; version: string; schemas: boolean }
interface Rate { bytes_in: number; bytes_out: number; records_in: number }
interface Partition { index: number; leader: number; replicas: number[]; isr: number[]; adding?: number[] }
interface Assigned { topic: string; partitions: number[] }
interface Progress { lag: Int; age_ns: Int; in: number; out: number; over_ns: number; trend: string; verdict: string }
interface GroupSummary { name: string; state: string; type: string; coordinator: number; progress: Progress | null }

interface Roles { leaders: number; followers: number; behind: number }
interface BrokerCard {
  id: number; address: string; state: "up" | "silent" | "down"; controller: boolean; rate: Rate | null;
  produce_p99_ns: number; disk_free: Int; disk_size: Int; others: Roles;
  cordons: { dirs: string[]; all: boolean } | null;
  demotion: { automatic: boolean; cause?: string; evidence?: string; backlog?: Int } | null;
}
interface ControllerCard { id: number; address: string; leader: boolean; votes: boolean; state: "up" | "down" | "unknown"; lag: Int }
interface TopicCard { name: string; partitions: Partition[] | null; roles: Record<number, Roles | undefined> }
interface ClientCard { id: string; host: string; bytes: number; topics: string[]; brokers: number[] }
interface MemberCard { id: string; name: string; count: number; assignment: Assigned[] | null }
interface GroupCard extends GroupSummary { members: MemberCard[]; more_members: number; brokers: number[] }
interface Overview {
  gaps: Problem | null;
  health: { level: string; sentence: string }; rate: Rate | null; topic_count: number; partitions: number;
  controllers: ControllerCard[];
  brokers: BrokerCard[]; topics: TopicCard[]; producers: ClientCard[]; more_producers: number;
  readers: ClientCard[]; more_readers: number; groups: GroupCard[]; more_groups: number;
}
interface Demo { brokers: { id: number; running: boolean }[]; members: { name: string; group: string; running: boolean }[]; sentence: string }

interface TopicRow {
  name: string; internal: boolean; partitions: number; replicas: number; offline: number; under_replicated: number;
  size: Int; rate: Rate; groups: number; lag: Int;
}
interface PartitionRow extends Partition { start: Int; end: Int; tier?: { local_start: Int; bucket_end: Int }; problem: Problem | null }
interface Setting { name: string; value: string | null; default: string | null; source: string; read_only: boolean; sensitive: boolean }

interface Bytes { size: number; text: string; binary?: boolean; cut?: boolean; schema?: BytesSchema; problem?: string }
interface BytesSchema { id?: number; guid?: string; type: string; other_message?: boolean }
interface Row {
  partition: number; offset: Int; timestamp: Int; key: Bytes | null; value: Bytes | null; state?: string;
  header_count: number; headers?: { key: Bytes; value: Bytes | null }[];
}
type Offsets = Record<number, Int>;
interface RecordPage {
  topic_id: string; rows: Row[]; cursor: Offsets; ends: Offsets; remaining: Int; bytes: number; partitions: number;
  key_partition: number | null; problems: string[]; waiting: boolean;
}

interface SchemaVersion {
  subject: string; version: number; id: number; type: string; references?: { name: string; subject: string; version: number }[];
}
interface Comparison {
  versions: number[]; level: string; old: SchemaVersion | null; new: SchemaVersion; cut: boolean;
  lines: { old: string | null; new: string | null; changed?: boolean }[];
}

interface GroupRow extends GroupSummary { members: number; topics: string[] }
interface Member { id: string; instance_id?: string; client_id: string; host: string; assignment: Assigned[] }
interface LagRow {
  topic: string; partition: number; committed_offset: Int | null; end_offset: Int | null; lag: Int | null;
  reader: string; age_ns: Int; note?: string;
}
interface Group extends GroupSummary {
  assignor: string; lag: Int | null; topics: string[]; members: List<Member>; partitions: List<LagRow>;
  history: { topic: string; points: { at: number; lag: Int }[] }[];
}
interface Move { topic: string; partition: number; from: Int; to: Int; note: string }
interface Plan { group: string; moves: Move[]; refusal: string }

interface Quantiles { mean_ns: number; p50_ns: number; p99_ns: number; p999_ns: number; max_ns: number }
interface Slow {
  node: number; at: string; client_id: string; principal: string; address: string; total_ns: number;
  phases_ns: Record<string, number>; cause: string; similar: number; occupant?: Occupant;
}
interface Occupant { connections: number; own?: boolean; client_id?: string; principal?: string; address?: string }
interface Latency {
  restricted: boolean; gaps: Problem | null; count: number; summary: Quantiles; phases: (Quantiles & { name: string })[];
  points: (Quantiles & { at: number })[]; causes: Record<string, number>; slow: List<{ request: Slow; sentence: string }>;
  pauses: { at: string; node: number; sentence: string }[];
}
interface ClientRow {
  id: string; principal: string; host: string; role: string; verdict: string; sentence: string; broker: number | null;
  push: { instance: string; software: string; age_ns: number; closed: boolean } | null;
  queue_ns: number | null; batch_bytes: number | null; retries_per_second: number | null; between_polls_ns: number | null;
  latency_ns: number | null; wait_ns: number | null; client_ns: number | null; network_ns: number | null; broker_ns: number | null;
}
interface Clients { subscribed: boolean; restricted: boolean; verdicts: Record<string, number>; clients: List<ClientRow> }
interface EventRow {
  last: string; count: Int; kind: string; sentence: string; group?: string; topic?: string; transactional_id?: string; resource?: string;
  client_id?: string; host?: string; principal?: string;
}
interface Events { events: List<EventRow>; complete_since: string; restricted: boolean }
interface Transaction {
  transactional_id: string; state: string; producer_id: Int; producer_epoch: number; age_ms: number | null;
  coordinator: number | null; partitions: Assigned[] | null;
}
interface Access { authorizer: boolean; users: List<string[]>; acls: List<string[]>; quotas: List<string[]> }
