package observe

import (
	"slices"

	"github.com/millrace/millrace/internal/events"
	"github.com/millrace/millrace/internal/node/diagnosis"
	"github.com/millrace/millrace/internal/recorder"
)

// Rights says what a user may describe.
type Rights struct {
	Principal    string
	Cluster      bool
	Alter        bool // the user may also alter the cluster
	Topic, Group func(name string) bool
	Transaction  func(id string) bool
	// Settings reports whether the user may describe the settings of a topic, of a group, or else
	// of the cluster.
	Settings func(events.Object) bool
}

// AllRights are those of a super user, and of every user in a cluster without an authorizer.
func AllRights() Rights {
	all := func(string) bool { return true }
	return Rights{Cluster: true, Alter: true, Topic: all, Group: all, Transaction: all, Settings: func(events.Object) bool { return true }}
}

// restrict removes the parts that the user may not see. The requests and connections of other users
// need the right to describe the cluster. The name of a topic or a group needs its own right.
func (r *Report) restrict(user Rights) {
	if r.Restricted = !user.Cluster; r.Restricted {
		r.Nodes = nil
		r.Pauses = nil
		r.Saturated = nil
		r.Latency = nil
		r.Buckets = nil
	}
	visible := map[string]bool{} // many groups and clients name the same topics
	hidden := func(topic string) bool {
		if _, known := visible[topic]; !known {
			visible[topic] = user.Topic(topic)
		}
		return !visible[topic]
	}
	r.Topics = slices.DeleteFunc(r.Topics, func(t Topic) bool { return hidden(t.Name) })
	r.Slow = slices.DeleteFunc(r.Slow, func(s recorder.Slow) bool {
		return s.Principal != user.Principal && (!user.Cluster || (s.Topic != "" && hidden(s.Topic)))
	})
	r.Clients = slices.DeleteFunc(r.Clients, func(c Client) bool { return c.Principal != user.Principal && !user.Cluster })
	r.Telemetry = slices.DeleteFunc(r.Telemetry, func(c diagnosis.Row) bool { return c.Principal != user.Principal && !user.Cluster })
	r.GroupsHidden = slices.ContainsFunc(r.Groups, func(g Group) bool { return g.Members > 0 && !user.Group(g.Name) })
	r.Groups = slices.DeleteFunc(r.Groups, func(g Group) bool { return !user.Group(g.Name) })
	for i := range r.Slow {
		if r.Restricted {
			r.Slow[i].Directory = "" // DescribeLogDirs needs the right, too
			r.Slow[i].Others = 0     // they may be those of other users
		}
		if o := &r.Slow[i].Occupant; r.Restricted && o.Principal != user.Principal {
			o.HideClient()
		}
	}
	for i := range r.Clients {
		c := &r.Clients[i]
		c.Writes, c.Reads = slices.DeleteFunc(c.Writes, hidden), slices.DeleteFunc(c.Reads, hidden)
	}
	for i := range r.Nodes {
		n := &r.Nodes[i]
		n.Unconfirmed = slices.DeleteFunc(n.Unconfirmed, func(p Replica) bool { return hidden(p.Topic) })
		n.ShortLogs = slices.DeleteFunc(n.ShortLogs, func(p Replica) bool { return hidden(p.Topic) })
		n.Elections = slices.DeleteFunc(n.Elections, func(e Election) bool { return hidden(e.Topic) })
		hideTruncatedTopics(n.Truncations, hidden)
		for j := range n.Unsendable {
			if hidden(n.Unsendable[j].Topic) {
				n.Unsendable[j].Topic = ""
			}
		}
		if n.Scrub != nil {
			n.Scrub.hideTopics(hidden)
		}
		if n.Compaction != nil {
			n.Compaction.hideTopics(hidden)
		}
		for j := range n.Rebalancing {
			n.Rebalancing[j].restrict(&user)
		}
	}
	for i := range r.Buckets {
		r.Buckets[i].hideTopics(hidden)
	}
	for i := range r.Groups {
		r.Groups[i].Topics = slices.DeleteFunc(r.Groups[i].Topics, func(t GroupTopic) bool { return hidden(t.Topic) })
	}
}
