package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/linktest"
	"github.com/millrace/millrace/meta"
)

func TestTopicsSettingsAndACLsFollowALink(t *testing.T) {
	t.Parallel()
	source, target := newLinkCluster(t, 1), newLinkCluster(t, 3)
	source.Set(linktest.WithAuthorizer...)
	source.Set("log.retention.ms=111222333")
	target.Set(linktest.WithAuthorizer...)
	p := startLinkPair(t, source, target)
	there, here := commands(t, "-b", p.From()), p.Tool()
	for _, topic := range []string{"orders", "taken", "deleted", "renewed"} {
		there.Must(0, "topic create -p 1 "+topic)
	}
	there.Must(0, "acl add --allow revoked --allow shared --operation read --topic orders")
	there.Must(0, "acl add --allow stranger --operation read --topic taken")
	here.Must(0, "topic create taken")
	here.Must(0, "acl add --allow shared --operation read --topic orders")
	here.Must(0, "link create old --from "+p.From(), "already exists here")
	p.AwaitRound()
	here.Until(0, "acl list", "revoked")
	here.Until(0, "config get topic/orders retention.ms", "111222333")

	there.Must(0, "topic create later -p 2")
	there.Must(0, "topic delete deleted renewed --yes")
	there.Must(0, "topic create renewed -p 1")
	_, err := p.SourceAdmin.UpdatePartitions(t.Context(), 3, "orders")
	noError(t, err)
	there.Must(0, "config set topic/orders retention.ms=444555666")
	there.Must(0, "acl remove --allow revoked --allow shared --topic orders --yes")
	there.Must(0, "acl add --allow granted --operation read --topic later")
	changedAt := time.Now()
	here.Until(0, "acl list", "granted")
	here.Until(0, "config get topic/orders retention.ms", "444555666")
	p.AwaitState("later", meta.Following)
	if took := time.Since(changedAt); took > 15*time.Second {
		t.Errorf("the changes have taken %s", took)
	}
	if acls := here.Must(0, "acl list", "shared"); strings.Contains(acls, "revoked") || strings.Contains(acls, "stranger") {
		t.Errorf("the target has these ACLs:\n%s", acls)
	}
	if n := p.AwaitState("orders", meta.Following).PartitionCount; n != 3 {
		t.Errorf("the copy has %d partitions, want 3", n)
	}
	p.AwaitState("deleted", meta.Stopped)
	p.AwaitState("renewed", meta.Stopped)
	here.Must(3, "link status old", "deleted at the source", "already exists here")
}

func TestALinkLogsInWithTLSAndSCRAM(t *testing.T) {
	t.Parallel()
	linktest.Secured(t, binary.Path(t), func(address string, settings ...string) *brokertest.Node {
		c := newLinkCluster(t, 1)
		c.Set("listeners=PLAINTEXT://" + c.At.Clients[0] + ",SASL_SSL://" + address)
		return c.Nodes[0].Set(settings...).StartAndAwait()
	})
}

func TestALinkThatCannotWorkIsRefused(t *testing.T) {
	t.Parallel()
	source, target := newLinkCluster(t, 1), newLinkCluster(t, 1)
	free := brokertest.FreeAddresses(t, "127.0.0.1", "127.0.0.1")
	inner, nowhere := free[0], free[1]
	plaintext := "PLAINTEXT://" + source.At.Clients[0]
	source.Set(linktest.WithAuthorizer...)
	source.Set("listeners="+plaintext+",INNER://"+inner, "advertised.listeners="+plaintext+",INNER://"+nowhere,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INNER:PLAINTEXT")
	p := startLinkPair(t, source, target)
	commands(t, "-b", p.From()).Must(0, "acl add --allow app --operation read --topic orders")
	const create = "link create old --from "
	p.Tool().Expect(1, create+target.At.Clients[0], "cannot follow itself", "--from")
	p.Tool().Expect(1, create+nowhere, "cannot be reached", "--from")
	p.Tool().Expect(1, create+inner, nowhere, "advertised.listeners")
	p.Tool().Expect(1, create+p.From()+","+target.At.Clients[0], "different clusters")
	p.Tool().Expect(1, create+p.From(), "no authorizer", "--no-acls")
	p.Tool().Expect(0, create+nowhere+","+p.From()+" --no-acls --topic odrers* -c retention.ms=-1",
		"1 ACL", "odrers* selects no topic", "retention.ms applies only after")
}

func TestLinksWaitForTheLastNodeOfRelease0_5_0(t *testing.T) {
	t.Parallel()
	target := newLinkCluster(t, 3)
	for _, node := range target.Nodes {
		node.Command[0] = releaseBinary(t, "0.5.0")
	}
	p := startLinkPair(t, newLinkCluster(t, 1), target)
	upgrade := func(node *brokertest.Node) {
		node.Command[0] = binary.Path(t)
		node.Restart()
	}
	upgrade(target.Nodes[0])
	upgrade(target.Nodes[1])
	create := "link create old --from " + p.From()
	for _, address := range target.At.Clients {
		commands(t, "-b", address).Expect(1, create, "0.6.0")
	}
	upgrade(target.Nodes[2])
	p.Tool().Until(0, create)
}
