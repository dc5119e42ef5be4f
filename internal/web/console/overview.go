package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/client"
	"github.com/millrace/millrace/internal/client/groupinfo"
	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/ops"
	"github.com/millrace/millrace/internal/recorder"
)

// The picture has a limited size. It sums up all that it leaves out.
const (
	picturedTopics     = 6
	picturedPartitions = 24 // partitions of one topic; a larger topic has only counts
	picturedClients    = 8
	picturedGroups     = 6
	picturedMembers    = 6
	// groupPatience is the longest wait for coordinators, so that a paused one does not stop the
	// picture.
	groupPatience = time.Second
)

// overview is the first page.
type overview struct {
	Health     health        `json:"health"`
	Findings   []ops.Finding `json:"findings"`
	CheckedAt  time.Time     `json:"checked_at"` // the time of the oldest fact behind Health
	Gaps       *problem      `json:"gaps"`       // set during an upgrade; Health names brokers that are missing
	Rate       *observe.Rate `json:"rate"`       // rate of the topics that the user sees; null while it is unknown
	TopicCount int           `json:"topic_count"`
	Partitions int           `json:"partitions"`

	Controllers []controllerCard `json:"controllers"` // nodes with only the controller role

	Brokers       []brokerCard `json:"brokers"`
	Topics        []topicCard  `json:"topics"`
	Producers     []clientCard `json:"producers"`
	MoreProducers int          `json:"more_producers"`
	Readers       []clientCard `json:"readers"` // consumers without a group
	MoreReaders   int          `json:"more_readers"`
	Groups        []groupCard  `json:"groups"`
	MoreGroups    int          `json:"more_groups"`
}

// The states of a broker.
const (
	brokerUp     = "up"
	brokerSilent = "silent" // the broker is registered, and has not responded
	brokerDown   = "down"
)

type brokerCard struct {
	ID         int32             `json:"id"`
	Address    string            `json:"address"`
	State      string            `json:"state"`
	Controller bool              `json:"controller"`
	Rate       *observe.Rate     `json:"rate"`
	ProduceP99 time.Duration     `json:"produce_p99_ns"` // 0 without requests
	DiskFree   int64             `json:"disk_free"`
	DiskSize   int64             `json:"disk_size"` // 0: unknown
	Cordons    *cordons          `json:"cordons"`   // null without a cordon
	Demotion   *observe.Demotion `json:"demotion"`  // null unless the broker is demoted
	Others     roles             `json:"others"`    // roles in the topics that the picture leaves out
}

// cordons has the log directories of a broker that get no new replicas.
type cordons struct {
	Dirs []string `json:"dirs"`
	All  bool     `json:"all"` // the broker has no other working directory
}

// roles counts the replicas of one broker.
type roles struct {
	Leaders   int `json:"leaders"`
	Followers int `json:"followers"`
	Behind    int `json:"behind"` // replicas that are not in sync
}

func countRoles(into map[int32]roles, t *topicState) map[int32]roles {
	for _, p := range t.partitions {
		for _, id := range p.Replicas {
			r := into[id]
			switch {
			case id == p.Leader:
				r.Leaders++
			case p.Leader >= 0 && slices.Contains(p.ISR, id):
				r.Followers++
			default:
				r.Behind++
			}
			into[id] = r
		}
	}
	return into
}

type topicCard struct {
	Name       string          `json:"name"`
	Partitions []partitionCard `json:"partitions"` // null for a large topic
	Roles      map[int32]roles `json:"roles"`
}

type clientCard struct {
	ID      string   `json:"id"`
	Host    string   `json:"host"`
	Bytes   float64  `json:"bytes"` // bytes per second
	Topics  []string `json:"topics"`
	Brokers []int32  `json:"brokers"`
}

type groupCard struct {
	groupinfo.Summary
	Progress    *progress    `json:"progress"`
	Members     []memberCard `json:"members"`
	MoreMembers int          `json:"more_members"`
	Brokers     []int32      `json:"brokers"` // the leaders of the assigned partitions
}

type memberCard struct {
	ID         string                   `json:"id"`
	Name       string                   `json:"name"`
	Count      int                      `json:"count"`      // number of partitions
	Assignment []client.TopicPartitions `json:"assignment"` // null if there are too many
}

func (c *call) overview() (any, error) {
	var groups []groupinfo.Description
	var o overview
	var asking sync.WaitGroup
	asking.Go(func() { groups, o.MoreGroups = c.picturedGroups() })
	report, rates := c.traffic()
	asking.Wait()
	node := c.console.view.Node()
	s, topics, err := c.snapshot(&node, report) // last, so that the leaders are the newest part of the picture
	if err != nil {
		return nil, err
	}
	o.Controllers = controllerCards(&node, s.Controllers)
	for _, b := range node.Brokers {
		card := brokerCard{ID: b.ID, Address: b.Address, State: brokerUp, Controller: b.ID == node.Controller}
		switch n := s.Node(b.ID); {
		case n.Fenced:
			card.State = brokerDown
		case !n.Up:
			card.State = brokerSilent
		case len(n.CordonedPaths()) > 0:
			card.Cordons = &cordons{n.CordonedPaths(), n.Cordoned}
		}
		if rate, ok := rates.Nodes[b.ID]; ok && card.State == brokerUp {
			card.Rate, card.ProduceP99 = &rate.Rate, recorder.QuantilesOf(rate.Produce).P99
		}
		if i := slices.IndexFunc(report.Nodes, func(n observe.Node) bool { return n.ID == b.ID && n.DiskFree >= 0 }); i >= 0 {
			card.DiskFree, card.DiskSize = report.Nodes[i].DiskFree, report.Nodes[i].DiskSize
		}
		for _, d := range s.Demotions() {
			if d.Node == b.ID {
				card.Demotion = &d
			}
		}
		o.Brokers = append(o.Brokers, card)
	}
	slices.SortFunc(o.Brokers, func(a, b brokerCard) int { return cmp.Compare(a.ID, b.ID) })
	// A topic may be created or deleted between the counts.
	hidesTopics := c.console.config.Authorizer().Enabled && len(topics) < min(node.Topics, c.console.view.Node().Topics)
	verdict := s.Judge()
	o.Health, o.Findings = healthOf(s, verdict, unseenIn(report, hidesTopics)), client.EmptyIfNil(verdict.Findings())
	o.CheckedAt = s.At
	if report.Upgrading {
		o.Gaps = gapsOf(report)
	}
	o.addTopics(topics, report, rates)
	o.addGroups(groups, topics, report)
	o.addClients(report, rates, groups)
	return o, nil
}

// picturedGroups describes the groups of the picture, those with members first. A group whose
// coordinator does not respond is missing; the health of the brokers explains that.
func (c *call) picturedGroups() (groups []groupinfo.Description, more int) {
	ctx, cancel := context.WithTimeout(c.ctx, groupPatience)
	defer cancel()
	// The page asks every second, which is too often for a list of all groups if very many are idle.
	var states []string
	total := 0
	if earlier := c.earlierReport(); earlier.IdleGroups > 0 && !earlier.Restricted {
		states, total = groupinfo.StatesWithMembers, len(earlier.Groups)+earlier.IdleGroups
	}
	listed, _ := groupinfo.List(ctx, c.cluster, states...)
	var active, empty []groupinfo.Summary
	for _, g := range listed {
		if g.State != "Empty" {
			active = append(active, g)
		} else if len(empty) < picturedGroups {
			empty = append(empty, g)
		}
	}
	pictured, _ := firstOf(append(active, empty...), picturedGroups)
	slices.SortFunc(pictured, func(a, b groupinfo.Summary) int { return strings.Compare(a.Name, b.Name) })
	groups = groupinfo.DescribeListed(ctx, c.cluster, pictured)
	return groups, max(total, len(listed)) - len(groups)
}

// addTopics chooses the topics with the most traffic since the start. Current rates would change
// the choice every second.
func (o *overview) addTopics(all []topicState, report *observe.Report, rates observe.Rates) {
	traffic := map[string]int64{}
	for _, t := range report.Topics {
		traffic[t.Name] += t.BytesIn + t.BytesOut
	}
	topics := slices.DeleteFunc(slices.Clone(all), func(t topicState) bool { return t.internal })
	slices.SortStableFunc(topics, func(a, b topicState) int { return cmp.Compare(traffic[b.name], traffic[a.name]) })
	o.TopicCount, o.Topics = len(topics), []topicCard{}
	others, total := map[int32]roles{}, observe.Rate{}
	for i, t := range topics {
		o.Partitions += len(t.partitions)
		rate := rates.Topics[t.name]
		total = observe.Rate{BytesIn: total.BytesIn + rate.BytesIn, BytesOut: total.BytesOut + rate.BytesOut, RecordsIn: total.RecordsIn + rate.RecordsIn}
		if i >= picturedTopics {
			countRoles(others, &t)
			continue
		}
		card := topicCard{Name: t.name, Roles: countRoles(map[int32]roles{}, &t)}
		if len(t.partitions) <= picturedPartitions {
			for _, p := range t.partitions {
				card.Partitions = append(card.Partitions, cardOf(p))
			}
		}
		o.Topics = append(o.Topics, card)
	}
	slices.SortFunc(o.Topics, func(a, b topicCard) int { return strings.Compare(a.Name, b.Name) })
	for i := range o.Brokers {
		o.Brokers[i].Others = others[o.Brokers[i].ID]
	}
	if rates.Nodes != nil {
		o.Rate = &total
	}
}

func (o *overview) addGroups(groups []groupinfo.Description, topics []topicState, report *observe.Report) {
	o.Groups = []groupCard{}
	for _, g := range groups {
		card := groupCard{Summary: g.Summary, Progress: progressIn(report, g.Name), Brokers: []int32{}}
		for _, m := range g.Members {
			member := memberCard{ID: m.ID, Name: cmp.Or(m.ClientID, m.ID)}
			for _, assigned := range m.Assignment {
				i, visible := slices.BinarySearchFunc(topics, assigned.Topic, func(t topicState, name string) int { return strings.Compare(t.name, name) })
				if !visible {
					continue
				}
				member.Count += len(assigned.Partitions)
				member.Assignment = append(member.Assignment, assigned)
				for _, index := range assigned.Partitions {
					if all := topics[i].partitions; index >= 0 && int(index) < len(all) && all[index].Leader >= 0 &&
						!slices.Contains(card.Brokers, all[index].Leader) {
						card.Brokers = append(card.Brokers, all[index].Leader)
					}
				}
			}
			if member.Count > picturedPartitions/2 {
				member.Assignment = nil
			}
			card.Members = append(card.Members, member)
		}
		slices.SortFunc(card.Members, func(a, b memberCard) int { return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID)) })
		card.Members, card.MoreMembers = firstOf(card.Members, picturedMembers)
		o.Groups = append(o.Groups, card)
	}
}

// addClients adds the busiest producers, and consumers that are not members of the groups.
func (o *overview) addClients(report *observe.Report, rates observe.Rates, groups []groupinfo.Description) {
	members := map[string]bool{}
	for _, g := range groups {
		for _, m := range g.Members {
			members[observe.ShortClientID(m.ClientID)] = true
		}
	}
	writesTo, readsFrom := map[string][]int32{}, map[string][]int32{}
	for _, c := range report.Clients {
		if len(c.Writes) > 0 && !slices.Contains(writesTo[c.ID], c.Node) {
			writesTo[c.ID] = append(writesTo[c.ID], c.Node)
		}
		if len(c.Reads) > 0 && !slices.Contains(readsFrom[c.ID], c.Node) {
			readsFrom[c.ID] = append(readsFrom[c.ID], c.Node)
		}
	}
	for _, c := range rates.Clients {
		if c.ID != clientID && len(c.Writes) > 0 {
			o.Producers = append(o.Producers, clientCard{c.ID, c.Host, c.BytesIn, c.Writes, client.EmptyIfNil(writesTo[c.ID])})
		}
		// With more groups than the picture has, a consumer may be a member of another one.
		if c.ID != clientID && len(c.Reads) > 0 && !members[c.ID] && o.MoreGroups == 0 {
			o.Readers = append(o.Readers, clientCard{c.ID, c.Host, c.BytesOut, c.Reads, client.EmptyIfNil(readsFrom[c.ID])})
		}
	}
	o.Producers, o.MoreProducers = firstOf(o.Producers, picturedClients)
	o.Readers, o.MoreReaders = firstOf(o.Readers, picturedClients/2)
	for _, cards := range [][]clientCard{o.Producers, o.Readers} {
		slices.SortFunc(cards, func(a, b clientCard) int { return cmp.Or(strings.Compare(a.ID, b.ID), strings.Compare(a.Host, b.Host)) })
	}
}
