// Package diagnosis says for each client whether the client itself, the network or a broker is slow.
// It is pure.
//
// A client pushes its metrics to one broker, and they are about its requests to all brokers. Each
// node has a Part with the pushes that it got and with its own time for the requests of each
// client. Join compares the two. The time that the client has seen and the broker has not is that
// of the network.
package diagnosis

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Row is one instance of a client in one role. Times are means, and nil is a missing value. Latency
// and the values after it belong to the broker that is slowest for this client.
type Row struct {
	Client
	Role string `json:"role"`
	// Push describes the source of the client's values. It is nil if the client has not pushed.
	Push *Source `json:"push"`

	Queue        *time.Duration `json:"queue_ns"`
	BatchBytes   *float64       `json:"batch_bytes"`
	Retries      *float64       `json:"retries_per_second"`
	BetweenPolls *time.Duration `json:"between_polls_ns"`
	// InClient is the queue of a producer, or the time outside of poll of a consumer that is busy.
	InClient *time.Duration `json:"client_ns"`

	Node     *int32         `json:"broker"`     // nil if the values cover all brokers
	Latency  *time.Duration `json:"latency_ns"` // latency as the client sees it
	InBroker *time.Duration `json:"broker_ns"`  // time in the broker, without Wait
	Wait     *time.Duration `json:"wait_ns"`    // time for which a fetch waits for records
	Network  *time.Duration `json:"network_ns"`

	Cause    Cause  `json:"verdict"`
	Sentence string `json:"sentence"` // the sentence has no text of the client
}

// Source is the newest push of an instance.
type Source struct {
	Instance string        `json:"instance"`
	Software string        `json:"software"`
	Node     int32         `json:"broker"` // the node that got the push
	Age      time.Duration `json:"age_ns"`
	Closed   bool          `json:"closed"`
}

// longest returns the longest of the times in the client, the network and the broker.
func (r *Row) longest() time.Duration {
	return max(orZero(r.InClient), orZero(r.Network), orZero(r.InBroker))
}

func orZero(d *time.Duration) time.Duration {
	if d == nil {
		return 0
	}
	return *d
}

// received is a push with the node that got it.
type received struct {
	*Push
	node int32
}

// user is a client in one role.
type user struct {
	Client
	role Role
}

// evidence is what all nodes know about a user.
type evidence struct {
	histories map[int32]history
	pushes    []received     // several if instances on one host have the same client id
	responded map[int32]bool // the nodes that have a Part; all users share the map
}

// Join returns the rows of all clients in the parts, the slowest first.
func Join(parts []Part) []Row {
	users, responded := map[user]*evidence{}, map[int32]bool{}
	of := func(c Client, role Role) *evidence {
		if users[user{c, role}] == nil {
			users[user{c, role}] = &evidence{histories: map[int32]history{}, responded: responded}
		}
		return users[user{c, role}]
	}
	// A client may change the broker to which it pushes.
	newest := map[[2]string]received{}
	for i := range parts {
		part := &parts[i]
		responded[part.Node] = true
		for j := range part.Requests {
			if r := &part.Requests[j]; r.Role < NumRoles && part.StepLength > 0 {
				of(r.Client, r.Role).histories[part.Node] = history{part, r.Role, r.steps()}
			}
		}
		for j := range part.Pushes {
			p := &part.Pushes[j]
			if key := [2]string{p.Instance, p.Principal}; newest[key].Push == nil || p.Age < newest[key].Age {
				newest[key] = received{p, part.Node}
			}
		}
	}
	anyPush := map[Client]received{}
	for _, p := range newest {
		if other := anyPush[p.Client]; other.Push == nil || p.Instance < other.Instance {
			anyPush[p.Client] = p
		}
		for role := range NumRoles {
			if p.has(role) {
				e := of(p.Client, role)
				e.pushes = append(e.pushes, p)
			}
		}
	}
	var rows []Row
	for u, e := range users {
		lowest := e.lowestLatencies(u.role)
		for _, p := range e.shown() {
			rows = append(rows, e.row(u, p, lowest))
		}
		if len(e.pushes) == 0 {
			if row := e.row(u, anyPush[u.Client], nil); row.InBroker != nil {
				rows = append(rows, row)
			}
		}
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(b.longest(), a.longest()), strings.Compare(a.ID, b.ID), strings.Compare(a.Host, b.Host),
			strings.Compare(a.Principal, b.Principal), strings.Compare(a.Role, b.Role), strings.Compare(a.instance(), b.instance()))
	})
	return rows
}

// shown returns the instances that get a row: the running ones, or else the one that has closed
// last. A program that opens a client for each record would otherwise fill the table.
func (e *evidence) shown() []received {
	running := slices.DeleteFunc(slices.Clone(e.pushes), func(p received) bool { return p.Closed })
	if len(running) > 0 || len(e.pushes) == 0 {
		return running
	}
	return []received{slices.MinFunc(e.pushes, func(a, b received) int {
		return cmp.Or(cmp.Compare(a.Age, b.Age), strings.Compare(a.Instance, b.Instance))
	})}
}

func (r *Row) instance() string {
	if r.Push == nil {
		return ""
	}
	return r.Push.Instance
}

// has reports whether the push has a value of a role.
func (v *Values) has(role Role) bool {
	if role == Producer && (v.Queue != nil || v.BatchBytes != nil || v.Retries != nil) {
		return true
	}
	return (role == Consumer && v.BetweenPolls != nil) || len(v.Latencies[role]) > 0
}

// lowestLatencies returns the lowest latency of all instances for each node. A broker cannot tell
// the requests of these instances apart. Its mean is that of all of them, so only the lowest
// latency is sure to have no more than the network on top.
func (e *evidence) lowestLatencies(role Role) map[int32]time.Duration {
	lowest := map[int32]time.Duration{}
	for _, p := range e.pushes {
		for _, l := range p.Latencies[role] {
			if other, ok := lowest[l.Node]; !ok || l.Mean < other {
				lowest[l.Node] = l.Mean
			}
		}
	}
	return lowest
}

// path has both views of the requests from an instance to one broker, or to all.
type path struct {
	node    int32
	latency *time.Duration
	served
	inBroker, network time.Duration
	silent            bool    // the broker has no Part
	muted             float64 // the share of the time in which a quota has stopped a connection
	// inQuota is the mean delay by quotas: of a request itself, or by the requests before it.
	inQuota time.Duration
}

// paths returns the brokers that either side knows. The latency for all brokers is used only if
// the push has none for single ones.
func (e *evidence) paths(role Role, w window, latencies []Latency, lowest map[int32]time.Duration) (paths []path) {
	if single := slices.DeleteFunc(slices.Clone(latencies), func(l Latency) bool { return l.Node == AllNodes }); len(single) > 0 {
		latencies = single
	}
	for _, l := range latencies {
		p := path{node: l.Node, latency: &l.Mean, silent: l.Node != AllNodes && l.Node < firstCoordinatorID && !e.responded[l.Node]}
		for node, h := range e.histories {
			if node == l.Node || l.Node == AllNodes {
				p.add(h.in(w))
			}
		}
		paths = append(paths, p)
	}
	if len(paths) == 0 {
		for node, h := range e.histories {
			paths = append(paths, path{node: node, served: h.in(w)})
		}
	}
	for i := range paths {
		if p := &paths[i]; p.Count > 0 {
			rest := max(lowest[p.node]-p.mean(p.Total), 0)
			inKernel := min(rest, p.mean(p.paused))
			p.muted = min(float64(p.Throttle)/float64(p.over)/float64(max(len(e.pushes), 1)), 1)
			behindQuota := p.behindQuota(role, rest-inKernel)
			p.inBroker, p.network = p.mean(p.Total-p.Wait)+inKernel+behindQuota, rest-inKernel-behindQuota
			p.inQuota = max(p.mean(p.Throttle), behindQuota)
		}
	}
	return paths
}

// firstCoordinatorID is below the ids that Java gives its connections to coordinators. It subtracts
// the id of the broker from the largest int32.
const firstCoordinatorID = 1 << 30

// behindQuota returns the part of an unexplained latency that a request may have waited unread. The
// broker does not read a throttled connection, so a request waits for the delays of all requests in
// flight before it. librdkafka has no useful limit for their number.
func (p *path) behindQuota(role Role, rest time.Duration) time.Duration {
	before := time.Duration(1)
	if role == Producer {
		before = mostInFlight
	}
	return min(rest, max(before*p.mean(p.Throttle), time.Duration(p.muted*float64(rest))))
}

// slowest returns the path that loses most time, or nil.
func slowest(role Role, paths []path) (worst *path) {
	rank := func(p *path) time.Duration {
		switch suspect := p.silent && orZero(p.latency) >= Notable; {
		case suspect && role == Producer:
			return *p.latency
		case suspect: // the latency may be the wait for records, so a path that is known to be slow wins
			return Notable - 1
		case p.Count == 0: // the client may name a connection without such requests
			return orZero(p.latency) - 1<<62
		}
		return p.inBroker + p.network + p.mean(p.Throttle)
	}
	for i := range paths {
		if p := &paths[i]; worst == nil || cmp.Or(cmp.Compare(rank(p), rank(worst)), cmp.Compare(worst.node, p.node)) > 0 {
			worst = p
		}
	}
	return worst
}

// row returns the row of an instance. p.Push is nil for a client that has not pushed.
func (e *evidence) row(u user, p received, lowest map[int32]time.Duration) Row {
	r := Row{Client: u.Client, Role: u.role.String()}
	f := findings{role: u.role, push: p.Push, instances: len(e.pushes)}
	w, latencies := recent, []Latency(nil)
	if p.Push != nil {
		r.Push = &Source{p.Instance, p.Software, p.node, p.Age, p.Closed}
		if p.has(u.role) {
			w, latencies = p.window(), p.Latencies[u.role]
		}
	}
	paths := e.paths(u.role, w, latencies, lowest)
	if worst := slowest(u.role, paths); worst != nil {
		r.Latency = worst.latency
		if worst.node != AllNodes {
			r.Node = &worst.node
		}
		if worst.Count > 0 {
			r.InBroker = &worst.inBroker
			f.throttle = worst.inQuota
			f.atQuota = worst.muted >= 0.5
			if u.role == Consumer {
				r.Wait = new(worst.mean(worst.Wait))
			}
			if worst.latency != nil {
				r.Network = &worst.network
			}
		}
	}
	switch {
	case p.Push == nil:
	case u.role == Producer:
		r.Queue = p.Queue
		r.BatchBytes = p.BatchBytes
		r.Retries = p.Retries
		r.InClient = p.Queue
		f.blocked = slices.ContainsFunc(paths, func(p path) bool { return p.isSaturated(len(e.pushes)) })
	default:
		r.BetweenPolls = p.BetweenPolls
		e.addConsumer(&r, p.Push, paths)
	}
	r.Cause, r.Sentence = f.judge(&r)
	return r
}

// isSaturated reports whether each instance has most of its possible requests in flight. The mean
// number in flight is the rate of requests times their latency (Little's law).
func (p *path) isSaturated(instances int) bool {
	return p.Count > 0 && p.latency != nil && float64(p.Count)*float64(*p.latency) >= 0.6*mostInFlight*float64(p.over)*float64(instances)
}

// addConsumer adds the time that a consumer spends outside of poll, and corrects that of the
// network.
func (e *evidence) addConsumer(r *Row, p *Push, paths []path) {
	for _, h := range e.histories {
		// The waits of fetches change quickly, so the steps must be shorter than the window. The last
		// push of a client that begins anew after each push may cover only a moment.
		if p.window().shortest < 2*h.part.StepLength || (p.Closed && !p.isJava()) {
			r.Network = nil
		}
	}
	if p.BetweenPolls == nil || p.PollIdle == nil || !p.isJava() {
		return
	}
	// Java divides the time in a poll by itself plus the time since the previous poll began. So the
	// ratio is 1/2 for a consumer that does nothing but poll.
	idle := min(*p.PollIdle, 0.5)
	outside := time.Duration(float64(*p.BetweenPolls) * (1 - idle/(1-idle)))
	// Many short polls lower the ratio of an idle consumer, too. But its fetches wait for records.
	hasBacklog := slices.ContainsFunc(paths, func(p path) bool { return p.Count > 0 && p.Wait < p.over/2*time.Duration(len(e.pushes)) })
	switch busy := idle < 0.25 && hasBacklog; {
	case busy && outside >= Notable:
		// A consumer of the classic protocol reads responses only in poll, which adds to its
		// latency.
		r.InClient, r.Network = &outside, nil
	case r.Network != nil:
		r.Network = new(max(*r.Network-outside, 0))
	}
}
