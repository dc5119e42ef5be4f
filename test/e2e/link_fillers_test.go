package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/engine"
	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/wait"
	"github.com/millrace/millrace/internal/vfs"
	"github.com/millrace/millrace/meta"
)

func segmentFile(topic string, base int) string { return fmt.Sprintf("%s-0/%020d.log", topic, base) }

// addSegments appends records to topics of the source. Each has its own segment, and its offset as its key.
func (p *linkPair) addSegments(count int, topics ...string) {
	p.t.Helper()
	client := p.Source.Client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableIdempotentWrite())
	defer client.Close()
	for _, topic := range topics {
		ends, err := p.SourceAdmin.ListEndOffsets(bounded(p.t), topic)
		noError(p.t, err)
		for i := range int64(count) {
			key := fmt.Append(nil, ends[topic][0].Offset+i)
			brokertest.Produce(p.t, client, &kgo.Record{Topic: topic, Key: key, Value: make([]byte, 600_000)})
		}
	}
}

// createWithSegments creates topics at the source for addSegments. Those with "compacted" in their names
// are compacted, and are compared by key after each gap.
func (p *linkPair) createWithSegments(count int, topics ...string) {
	p.t.Helper()
	for _, topic := range topics {
		settings := map[string]*string{"segment.bytes": new("1048576")}
		if strings.Contains(topic, "compacted") {
			settings["cleanup.policy"], settings["delete.retention.ms"] = new("compact"), new("0")
		}
		createTopic(p.t, p.SourceAdmin, 1, 1, settings, topic)
	}
	p.addSegments(count, topics...)
}

func (p *linkPair) sourceTool() brokertest.Tool { return commands(p.t, "-b", p.From()) }

// awaitKeys waits until a consumer gets exactly these keys.
func awaitKeys(tool brokertest.Tool, topic, want string) {
	tool.T.Helper()
	wait.ForNoError(tool.T, "the keys of "+topic, func() error {
		out, err := tool.Try(0, "consume "+topic+" -e --format %k,")
		if err != nil {
			return err
		}
		return errorUnless(strings.HasPrefix(out, want+",") && strings.Count(out, ",") == strings.Count(want, ",")+1, "they are %.80q, want %q", out, want)
	})
}

// loseAtSource makes the source lose records while the target is down. The copy has the offsets 0 to 3.
func (p *linkPair) loseAtSource() {
	p.t.Helper()
	p.createWithSegments(4, "first", "removed", "behind", "compacted")
	p.Create()
	p.AwaitRound()
	p.Target.Nodes[0].Stop()
	p.addSegments(2, "behind", "compacted")
	restartWithout(p.t, p.Source.Nodes[0], segmentFile("first", 0), segmentFile("first", 1), "removed-0", "behind-0",
		segmentFile("compacted", 1), segmentFile("compacted", 4))
	p.sourceTool().Must(0, "cluster accept-loss compacted --yes")
}

func TestLinkKeepsTheRecordsThatItsSourceHasLost(t *testing.T) {
	t.Parallel()
	t.Run("this build", func(t *testing.T) { followLossesOfSource(t, binary.Path(t)) })
	for _, release := range []string{"0.7.0", "0.8.0", "0.9.0", "0.10.0"} {
		t.Run(release, func(t *testing.T) { followLossesOfSource(t, releaseBinary(t, release)) })
	}
}

func followLossesOfSource(t *testing.T, program string) {
	t.Parallel()
	target := newLinkCluster(t, 1)
	target.Nodes[0].Command[0] = program
	p := startLinkPair(t, newLinkCluster(t, 1), target)
	p.loseAtSource()
	p.Target.Nodes[0].StartAndAwait()
	tool := p.Tool()
	p.AwaitRound()
	tool.Until(0, "link status", "The source has lost records of behind-0", "first-0")

	p.sourceTool().Must(0, "cluster accept-loss --yes")
	restartWithout(t, p.Source.Nodes[0])
	p.addSegments(1, "first", "removed", "behind", "compacted")
	p.AwaitRound()
	for topic, keys := range map[string]string{"first": "0,1,2,3,4", "removed": "0,1,2,3,4", "behind": "0,1,2,3,6", "compacted": "0,1,2,3,5,6"} {
		awaitKeys(tool, topic, keys)
	}
	tool.Until(0, "link status", "The source has lost records of behind-0")
	if info, err := os.Stat(filepath.Join(p.Target.Nodes[0].Dir, segmentFile("behind", 4))); err != nil || info.Size() != 61 {
		t.Errorf("the filler has no segment of its own: %v", err)
	}
	trimPartition(t, p.SourceAdmin, "first", 3)
	awaitKeys(tool, "first", "3,4")
	tool.Must(0, "link promote "+linkName+" --all --yes") // the source has the fillers of the copy, too
}

// The topics may stop, as they do if a source of that release has such a loss.
func TestTheLinkOfRelease0_6_0KeepsTheRecordsThatItsSourceHasLost(t *testing.T) {
	t.Parallel()
	target := newLinkCluster(t, 1)
	target.Nodes[0].Command[0] = releaseBinary(t, "0.6.0")
	p := startLinkPair(t, newLinkCluster(t, 1), target)
	p.loseAtSource()
	target.Nodes[0].StartAndAwait()
	for round := range int64(2) {
		p.addSegments(1, "first", "removed", "behind", "compacted")
		for topic, end := range map[string]int64{"first": 5, "removed": 5, "behind": 7, "compacted": 7} {
			wait.ForNoError(t, "the end or the stop of "+topic, func() error {
				status := linkedTopic(p.Status(topic), topic)
				isDone := status.Partitions[0].LogEnd == end+round && status.Partitions[0].Pending == ""
				return errorUnless(isDone || status.Copy.State == meta.Stopped, "it is %+v", status)
			})
			p.Tool().Until(0, "consume "+topic+" -e --format %k,", "0,1,2,3,")
		}
		if round == 0 {
			p.sourceTool().Must(0, "cluster accept-loss --yes")
			restartWithout(t, p.Source.Nodes[0])
		}
	}
}

func TestLinkNoticesALossOfARunningSource(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 1)
	p.createWithSegments(3, "middle")
	p.Create()
	p.AwaitRound()
	noError(t, os.Remove(filepath.Join(p.Source.Nodes[0].Dir, segmentFile("middle", 1))))
	p.sourceTool().Until(3, "cluster health", "middle")
	p.sourceTool().Must(0, "cluster accept-loss --yes")
	p.Tool().Until(0, "link status", "The source has lost records of middle-0")
	awaitKeys(p.Tool(), "middle", "0,1,2")
}

// repairWithout gives up one segment of a stopped node with `log repair`.
func repairWithout(t *testing.T, program string, n *brokertest.Node, topic string, base int) {
	t.Helper()
	path := filepath.Join(n.Dir, segmentFile(topic, base))
	content, err := os.ReadFile(path)
	noError(t, err)
	copy(content[len(content)/2:], "more than a flipped bit")
	noError(t, os.WriteFile(path, content, 0o644))
	brokertest.Tool{T: t, Program: program}.Succeed("", "log", "repair", "--yes", filepath.Dir(path))
}

// removeSignsOfRepair leaves only the log itself.
func removeSignsOfRepair(t *testing.T, n *brokertest.Node, topic string) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(n.Dir, topic+"-0", "*"+engine.DamagedSuffix))
	for _, path := range append(paths, filepath.Join(n.Dir, topic+"-0", engine.GivenUpName)) {
		noError(t, os.RemoveAll(path))
	}
}

func (p *linkPair) wantPromotionRefused(topic, reason string) {
	p.t.Helper()
	if out, said, code := p.Tool().Run("", "link", "promote", linkName, topic, "--yes"); code == 0 || !strings.Contains(out+said, reason) {
		p.t.Errorf("the promotion of %s exits with %d, and does not say %q:\n%s%s", topic, code, reason, out, said)
	}
	p.AwaitState(topic, meta.Following)
}

func TestACopyThatHasLostRecordsIsNotPromoted(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 1)
	node := p.Target.Nodes[0]
	p.createWithSegments(3, "repaired", "compacted", "accepted", "damaged", "removed")
	p.Create()
	p.AwaitRound()
	node.Stop()
	for _, topic := range []string{"repaired", "compacted"} {
		repairWithout(t, millrace, node, topic, 1)
		removeSignsOfRepair(t, node, topic)
	}
	node.StartAndAwait()
	restartWithout(t, node, segmentFile("accepted", 0), segmentFile("damaged", 1), "removed-0")
	p.Tool().Must(0, "cluster accept-loss accepted --yes")
	p.wantPromotionRefused("repaired", "has lost the offsets 1 to 1, and the source has records there")
	p.wantPromotionRefused("compacted", "has lost the offsets 1 to 1")
	p.wantPromotionRefused("accepted", "has lost the offsets 0 to 0")
	p.wantPromotionRefused("damaged", "the copy lacks records")
	p.wantPromotionRefused("removed", "the copy lacks records")
	p.Tool().Expect(3, "link status", "repaired-0", "without any records that the source has lost")
	p.Tool().Expect(0, "link failover "+linkName+" damaged --dry-run", "which the source may still have: damaged-0")
	p.addSegments(1, "repaired", "removed") // the copies go on
	p.AwaitRound()                          // and so do the group offsets
	awaitKeys(p.Tool(), "repaired", "0,2,3")
	awaitKeys(p.Tool(), "removed", "3")

	// Once the source has deleted the lost records, too, the copies lack nothing.
	topics := []string{"repaired", "accepted", "damaged", "removed"}
	for _, topic := range topics {
		trimPartition(t, p.SourceAdmin, topic, 3)
	}
	for _, topic := range topics { // a round waits for the ends of the source, but not for its starts
		wait.ForNoError(t, "the trim of "+topic, func() error {
			copied := linkedTopic(p.Status(topic), topic).Partitions[0]
			return errorUnless(copied.LogStart == 3 && !copied.LacksRecords, "the copy is %+v", copied)
		})
	}
	p.Tool().Must(0, "topic delete compacted --yes")
	p.AwaitRound()
	p.Tool().Must(0, "link promote "+linkName+" --yes "+strings.Join(topics, " "))
}

func TestACopyIsNotPromotedAfterAMoveOrWhenTheSourceHasItsRecordsAgain(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 3)
	source := p.Source.Nodes[0]
	p.createWithSegments(3, "moved", "returned")
	source.Stop()
	whole := copyOfDir(t, source.Dir)
	source.StartAndAwait()
	restartWithout(t, source, segmentFile("returned", 0))
	p.Create(func(l *meta.ClusterLink) {
		l.ReplicationFactor, l.Configs = 1, map[string]string{"min.insync.replicas": "1"}
	})
	p.AwaitRound()
	awaitKeys(p.Tool(), "returned", "1,2")
	source.Stop()
	restoreDir(t, whole, source.Dir)
	source.StartAndAwait()

	p.Tool().Must(0, "cluster move moved --to 1")
	node := p.Target.Nodes[0]
	node.Stop()
	repairWithout(t, millrace, node, "moved", 1)
	removeSignsOfRepair(t, node, "moved")
	node.StartAndAwait()
	p.Tool().Until(0, "cluster move moved --to 2")
	p.wantPromotionRefused("moved", "has lost the offsets 1 to 1")
	p.wantPromotionRefused("returned", "has lost the offsets 0 to 0")
}

func TestACopyThatItsReplicasHaveHealedIsPromoted(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 3)
	p.createWithSegments(3, "healed")
	p.Create(threeCopies)
	p.AwaitRound()
	node := p.Target.Nodes[0]
	node.Stop()
	repairWithout(t, millrace, node, "healed", 1)
	noError(t, engine.RecordGivenUp(vfs.OS, filepath.Join(node.Dir, "healed-0"), 2)) // as below level 9
	node.StartAndAwait()
	p.Tool().Until(0, "cluster move healed --to 1,2,3")
	p.Tool().Until(0, "link promote "+linkName+" healed --yes")
	awaitKeys(p.Tool(), "healed", "0,1,2")
}

func TestACopyThatRelease0_6_0HasRepairedIsNotPromoted(t *testing.T) {
	t.Parallel()
	old := releaseBinary(t, "0.6.0")
	target := newLinkCluster(t, 1)
	node := target.Nodes[0]
	current := node.Command[0]
	node.Command[0] = old
	p := startLinkPair(t, newLinkCluster(t, 1), target)
	p.createWithSegments(3, "repaired", "compacted", "accepted")
	p.Create()
	p.AwaitRound()
	node.Stop()
	repairWithout(t, old, node, "repaired", 1)
	repairWithout(t, old, node, "compacted", 1)
	noError(t, os.Remove(filepath.Join(node.Dir, segmentFile("accepted", 1))))
	brokertest.Tool{T: t, Program: old}.Succeed("", "log", "repair", "--yes", filepath.Join(node.Dir, "accepted-0"))
	node.Command[0] = current
	node.StartAndAwait()
	p.wantPromotionRefused("repaired", "has lost the offsets 1 to 1")
	p.wantPromotionRefused("accepted", "has lost the offsets 1 to 1")
	p.wantPromotionRefused("compacted", "has rewritten the copy")
}

func TestReturnPassesTheRecordsThatThePromotedTopicHasLost(t *testing.T) {
	t.Parallel()
	p := newLinkPair(t, 1, 1)
	p.createWithSegments(1, "t")
	p.Create()
	p.AwaitRound()
	p.Tool().Must(0, "link promote "+linkName+" t --yes")
	reversed := &linkPair{t, p.Target, p.Source, p.TargetAdmin, p.SourceAdmin}
	reversed.addSegments(3, "t")
	restartWithout(t, p.Target.Nodes[0], segmentFile("t", 2))
	p.Tool().Must(0, "cluster accept-loss t --yes")
	p.Tool().Expect(0, "link return "+linkName+" t --yes", "this cluster has lost records since the promotion")
	awaitKeys(p.sourceTool(), "t", "0,1,3")
}
