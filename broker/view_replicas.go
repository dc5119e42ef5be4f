package broker

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/cluster/demotion"
	"github.com/millrace/millrace/internal/cluster/staleness"
	"github.com/millrace/millrace/meta"
)

// ReplicasOutOfSync returns the number of replicas of this node that are not in the ISR of their
// partition. It leaves out replicas that a reassignment is adding, because the partition does not
// rely on them yet. It also leaves out partitions without a leader, which no replica can follow.
func (v View) ReplicasOutOfSync() (count int) {
	id := v.n.id
	v.n.image().EachTopic(func(t *meta.Topic) bool {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			adding := p.Reassignment != nil && slices.Contains(p.Reassignment.Adding, id)
			if p.Leader != meta.NoLeader && !adding && slices.Contains(p.Replicas, id) && !slices.Contains(p.ISR, id) {
				count++
			}
		}
		return true
	})
	return count
}

// AwaitsVote reports whether this node joins the voters of the metadata quorum automatically, and
// has no vote yet. That is so for a moment after it has started with a new disk.
func (v View) AwaitsVote() bool {
	n := v.n
	if !n.config.Bool("controller.quorum.auto.join.enable") || !slices.Contains(n.config.List("process.roles"), "controller") {
		return false
	}
	return !slices.ContainsFunc(n.member.Controller.Voters(), func(m meta.Node) bool { return m.ID == n.id })
}

// UnheardBrokers returns the serving brokers that have not reached this voter since its start.
// After a change of its address they may have the old one in a DNS cache, and could not use its
// vote.
func (v View) UnheardBrokers() []int32 { return v.n.member.Controller.UnheardBrokers() }

// Lagging returns the reason why a rolling restart must wait for this broker although it has been in
// sync since its start, or "". An overload gives a reason to fewer than half of the brokers.
func (v View) Lagging() string {
	if lag := v.n.registration.DemotionLag(); lag > staleness.MaxLag && demotion.MayBeUnready(v.n.image(), v.n.id) {
		return fmt.Sprintf("catching up: this broker was demoted, and is %d s behind its leaders", lag/1000)
	}
	return ""
}
