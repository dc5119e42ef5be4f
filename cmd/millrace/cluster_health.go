package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/base/diskspace"
)

// clusterHealth lists the problems of a cluster.
type clusterHealth struct {
	Healthy bool `json:"healthy"`
	// Controller: the reason why no controller answers, or ""
	Controller      string          `json:"controller"`
	Unreachable     []int32         `json:"unreachable"` // brokers
	Fenced          []int32         `json:"fenced"`      // brokers without heartbeats
	Behind          []int32         `json:"voters_behind"`
	Offline         []partitionName `json:"offline"`
	UnderMinISR     []partitionName `json:"under_min_isr"`
	UnderReplicated []partitionName `json:"under_replicated"`
	Disks           []diskTrouble   `json:"log_directories"`
	// Quorum: how the voters differ from the settings, or are too few for a cluster of this size
	Quorum []string `json:"quorum"`
	Notes  []string `json:"notes"` // weaknesses that do not fail the check
}

type diskTrouble struct {
	Broker int32  `json:"broker"`
	Path   string `json:"path"`
	What   string `json:"what"`
}

func newClusterHealth() *cobra.Command {
	c := &cobra.Command{
		Use:   "health",
		Short: "Check the controller, brokers, disks and replicas of a cluster",
		Long: `The exit code is 3 if a check fails. The message lists each problem with the brokers or partitions. The checks fail in these
cases:

  controller      no controller answers, or a voter of the metadata quorum is behind
  voters          they differ from controller.quorum.voters, or fewer than three of three or more nodes vote
  broker          it cannot be reached, or it is fenced: the controller receives no heartbeats from it
  log directory   it has failed, is full, or has a damaged partition
  partition       it is offline: it has no leader
                  it is under min ISR: it has too few in-sync replicas for acks=all
                  it is under-replicated: a replica is not in sync`,
		Example: `  millrace cluster health
  millrace cluster health -b kafka-1:9092,kafka-2:9092 || send-alert
  millrace cluster health -o json | jq .under_replicated`,
		Args: needs(),
	}
	flags := addClientFlags(c, 15*time.Second)
	output := addOutput(c, "text", "json")
	c.RunE = func(c *cobra.Command, _ []string) error {
		cl, err := flags.dial(c.Context())
		if err != nil {
			return err
		}
		defer cl.Close()
		state, err := cl.state(c.Context())
		if err != nil {
			return err
		}
		h := state.health()
		if *output == "json" {
			err = printJSON(os.Stdout, struct {
				Schema string `json:"schema"`
				clusterHealth
			}{"millrace.cluster.health/v1", h})
		} else if h.Healthy {
			_, err = fmt.Printf("healthy: %s; %s, %s\n", h.sentence(), counted(len(state.brokers), "broker"), counted(len(state.partitions), "partition"))
			for _, note := range h.Notes {
				tell("note: %s", note)
			}
		}
		return errors.Join(err, h.failure())
	}
	return c
}

// partitionHealth lists the partitions with problems.
func partitionHealth(all []partitionState, least map[string]int) clusterHealth {
	h := clusterHealth{
		Unreachable: []int32{}, Fenced: []int32{}, Behind: []int32{}, Disks: []diskTrouble{}, Quorum: []string{}, Notes: []string{},
		Offline: []partitionName{}, UnderMinISR: []partitionName{}, UnderReplicated: []partitionName{},
	}
	for i := range all {
		p := &all[i]
		if p.offline() {
			h.Offline = append(h.Offline, p.partitionName)
			continue
		}
		if p.underMinISR(least[p.Topic]) {
			h.UnderMinISR = append(h.UnderMinISR, p.partitionName)
		}
		if p.underReplicated() {
			h.UnderReplicated = append(h.UnderReplicated, p.partitionName)
		}
	}
	return h
}

func (s *clusterState) health() clusterHealth {
	h := partitionHealth(s.partitions, s.least)
	h.Unreachable, h.Fenced, h.Disks = append(h.Unreachable, s.unreachable...), append(h.Fenced, s.fenced()...), append(h.Disks, s.disks...)
	if s.quorumErr != nil {
		f := explain(s.quorumErr)
		if h.Controller = f.message; f.exit == exitTimeout {
			h.Controller = "the metadata quorum has no leader, or its leader cannot be reached"
		}
	} else if s.quorum != nil {
		h.Behind = s.quorum.behind()
	}
	for _, p := range s.voters {
		if p.unavoidable {
			h.Notes = append(h.Notes, p.what)
		} else {
			h.Quorum = append(h.Quorum, p.what)
		}
	}
	h.Healthy = len(h.problems()) == 0
	return h
}

// problems describes the problems, with the worst first.
func (h *clusterHealth) problems() []string {
	var all []string
	add := func(n int, noun, rest, which string) {
		if n > 0 {
			all = append(all, fmt.Sprintf("%s %s (%s)", counted(n, noun), rest, which))
		}
	}
	if h.Controller != "" {
		all = append(all, "no controller answers ("+h.Controller+")")
	}
	add(len(h.Unreachable), "broker", "cannot be reached", numbers(h.Unreachable))
	add(len(h.Fenced), "broker", "fenced", numbers(h.Fenced))
	add(len(h.Behind), "voter", "behind in the metadata quorum", numbers(h.Behind))
	all = append(all, h.Quorum...)
	for _, d := range h.Disks {
		all = append(all, fmt.Sprintf("%s of broker %d %s", d.Path, d.Broker, d.What))
	}
	add(len(h.Offline), "partition", "offline", named(h.Offline))
	add(len(h.UnderMinISR), "partition", "under min ISR", named(h.UnderMinISR))
	add(len(h.UnderReplicated), "partition", "under-replicated", named(h.UnderReplicated))
	return all
}

func (h *clusterHealth) sentence() string {
	if all := h.problems(); len(all) > 0 {
		return strings.Join(all, ", ")
	}
	return "all partitions have a leader, and all replicas are in sync"
}

func (h *clusterHealth) failure() error {
	if h.Healthy {
		return nil
	}
	hint := "run millrace doctor --only cluster to find the cause"
	if h.Controller != "" {
		hint = "a majority of the voters must run and reach each other; see the logs of the voters"
	}
	if len(h.Offline)+len(h.UnderMinISR)+len(h.UnderReplicated) > 0 {
		hint = hint + "; millrace cluster partitions --offline --under-min-isr --under-replicated lists the partitions"
	}
	return &failure{exitUnhealthy, "unhealthy", h.sentence(), hint}
}

// logDirs returns the size of the logs on each broker, and the problems of the log directories.
// Brokers without this API are left out.
func (cl *cluster) logDirs(ctx context.Context) (sizes map[int32]int64, troubles []diskTrouble) {
	sizes = map[int32]int64{}
	ctx, cancel := context.WithTimeout(ctx, cl.timeout)
	defer cancel()
	for _, shard := range cl.raw.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) {
		response, ok := shard.Resp.(*kmsg.DescribeLogDirsResponse)
		if shard.Err != nil || !ok || response.ErrorCode != 0 {
			continue
		}
		id := shard.Meta.NodeID
		sizes[id] = 0
		for _, d := range response.Dirs {
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					sizes[id] += p.Size
					if p.OffsetLag < 0 {
						troubles = append(troubles, diskTrouble{id, d.Dir, fmt.Sprintf("has a damaged partition: %s-%d", t.Topic, p.Partition)})
					}
				}
			}
			switch err := kerr.ErrorForCode(d.ErrorCode); {
			case err != nil:
				troubles = append(troubles, diskTrouble{id, d.Dir, "has failed: " + kafkaError(err, "")})
			case d.TotalBytes > 0 && d.UsableBytes >= 0 && d.UsableBytes < diskspace.KeptFree(d.TotalBytes):
				troubles = append(troubles, diskTrouble{id, d.Dir, fmt.Sprintf("is full: %s left of %s, so it refuses producers", sizeOf(d.UsableBytes), sizeOf(d.TotalBytes))})
			}
		}
	}
	slices.SortFunc(troubles, func(a, b diskTrouble) int { return int(a.Broker - b.Broker) })
	return sizes, troubles
}
