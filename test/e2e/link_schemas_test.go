package e2e

import (
	"testing"

	"github.com/millrace/millrace/internal/schemas"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/meta"
)

func newRegistryCluster(t *testing.T) *brokertest.Cluster {
	c := newLinkCluster(t, 1)
	c.Set("millrace.schemas.listener=127.0.0.1:0")
	return c
}

func firstRegistry(c *brokertest.Cluster) brokertest.Registry {
	return brokertest.Registry{T: c.T, URL: "http://" + c.Nodes[0].Schemas}
}

func wantNewSchemaID(c *brokertest.Cluster, name string, want int) {
	c.T.Helper()
	if id, err := firstRegistry(c).Register(name, name); err != nil || id != want {
		c.T.Fatalf("the schema %s gets the id %d, want %d: %v", name, id, want, err)
	}
}

func TestLinkedRegistrySkipsIDsOnceAfterAFailover(t *testing.T) {
	t.Parallel()
	p := startLinkPair(t, newRegistryCluster(t), newRegistryCluster(t))
	p.Create()
	firstRegistry(p.Target).Want(42205, "POST /subjects/B/versions", brokertest.AvroBody("B"), "--exclude _schemas")
	wantNewSchemaID(p.Source, "A", 1)
	p.AwaitRound()
	wantNewSchemaID(p.Target, "A", 1) // a known schema needs no write
	firstRegistry(p.Target).Want(42205, "POST /subjects/B/versions", brokertest.AvroBody("B"), "read-only copy")

	p.Step(meta.FailOver, schemas.Topic)
	wantNewSchemaID(p.Source, "Lost", 2)
	p.Tool().Must(0, "link delete --yes "+linkName)
	wantNewSchemaID(p.Target, "B", schemas.LostIDs+2)
	p.Target.Nodes[0].KillAndRestart()
	wantNewSchemaID(p.Target, "C", schemas.LostIDs+3)

	// The way back copies the record of the first failover, which must not count for the second one.
	// Neither must the writes between a promotion and a return.
	back := &linkPair{t: t, Source: p.Target, Target: p.Source}
	if _, err := p.SourceAdmin.DeleteTopic(bounded(t), schemas.Topic); err != nil {
		t.Fatal(err)
	}
	back.Create()
	back.AwaitRound()
	back.Step(meta.BeginPromotion, schemas.Topic)
	back.Step(meta.CompletePromotion, schemas.Topic)
	wantNewSchemaID(back.Target, "D", schemas.LostIDs+4)
	back.Step(meta.BeginReturn, schemas.Topic)
	back.Step(meta.FailOver, schemas.Topic)
	wantNewSchemaID(back.Target, "E", 2*schemas.LostIDs+5)
}

func TestLinkFencesTheRegistryOfTheSource(t *testing.T) {
	t.Parallel()
	p := startLinkPair(t, newRegistryCluster(t), newRegistryCluster(t))
	wantNewSchemaID(p.Source, "A", 1)
	p.Create()
	p.AwaitRound()
	p.Tool().Must(0, "link promote --yes "+linkName+" _schemas")
	firstRegistry(p.Source).Want(42205, "POST /subjects/C/versions", brokertest.AvroBody("C"), "is fenced")
	wantNewSchemaID(p.Target, "B", 2)
	p.Tool().Must(0, "link return --yes "+linkName+" _schemas")
	wantNewSchemaID(p.Source, "C", 3)
}
