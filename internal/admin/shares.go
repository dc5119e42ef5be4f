package admin

import "github.com/millrace/millrace/broker"

// shareGroups writes the counters of the share groups whose partitions this broker leads.
func shareGroups(out *sink, s *broker.ShareStats) {
	out.gauge("millrace_share_sessions", "Share sessions that are open.", float64(s.Sessions))
	out.gauge("millrace_share_partitions", "Partitions led here that share groups read, counted once for each group.", float64(s.Partitions))
	out.gauge("millrace_share_waiting_fetches", "Fetches of share groups that wait for records.", float64(s.WaitingFetches))
	const memory = "Estimated memory of the share partitions led here, and of the states that this broker coordinates."
	out.gauge("millrace_share_memory_bytes", memory, float64(s.LeaderBytes), "part", "leader")
	out.gauge("millrace_share_memory_bytes", memory, float64(s.CoordinatorBytes), "part", "coordinator")
	const delivered = "Records that members of share groups have acquired, for the first time or again."
	out.counter("millrace_share_deliveries_total", delivered, float64(s.FirstDeliveries), "attempt", "first")
	out.counter("millrace_share_deliveries_total", delivered, float64(s.LaterDeliveries), "attempt", "later")
	const acknowledged = "Records that members of share groups have acknowledged, by the type of the acknowledgement."
	out.counter("millrace_share_acknowledgements_total", acknowledged, float64(s.Accepted), "type", "accept")
	out.counter("millrace_share_acknowledgements_total", acknowledged, float64(s.Released), "type", "release")
	out.counter("millrace_share_acknowledgements_total", acknowledged, float64(s.Rejected), "type", "reject")
	out.counter("millrace_share_acknowledgements_total", acknowledged, float64(s.Renewed), "type", "renew")
	out.counter("millrace_share_acknowledgements_total", acknowledged, float64(s.Gaps), "type", "gap")
	out.counter("millrace_share_locks_expired_total", "Records of share groups whose lock has timed out.", float64(s.Expired))
	const letters = "Dead letters of share groups that were written, or were lost because their topic does not accept them."
	out.counter("millrace_share_dead_letters_total", letters, float64(s.DeadLetters), "outcome", "written")
	out.counter("millrace_share_dead_letters_total", letters, float64(s.LostDeadLetters), "outcome", "lost")
}
