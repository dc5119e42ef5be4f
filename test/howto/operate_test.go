package howto

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/testing/brokertest"
	"github.com/millrace/millrace/internal/testing/certtest"
	"github.com/millrace/millrace/internal/testing/effort"
)

func backUp(p *page) {
	p.single()
	p.run()
	p.leaveOut("millrace-backup.service")
	p.leaveOut("millrace-backup.timer")
}

func changeListeners(p *page) {
	p.single()
	address := brokertest.Addresses(p, 1).Clients[0]
	host, _, _ := strings.Cut(address, ":")
	p.replace("/etc/millrace/node.pem", certtest.NewAuthority(p).Keystore("node.pem", "node", host))
	p.replace("//:9094", "//"+address)
	p.replace("kafka1.example.com:9094", address)
	connect := ": < /dev/tcp/" + strings.Replace(address, ":", "/", 1)
	p.run()
	p.shell(connect)
	p.run()
	p.until("if (" + connect + "); then exit 1; fi")
	p.run()
	p.wantRecords()
}

func rebalance(p *page) {
	p.join(p.cluster())
	p.confirm("--throttle 50MB/s")
	p.run()
	p.run()
	p.until(`test "$(millrace cluster partitions | grep -cE '^orders +[0-3] +[234] +[234],[234],[234] ')" = 4`)
	p.wantRecords()
}

func removeANode(p *page) {
	c := p.cluster()
	p.join(c)
	p.confirm("--throttle 50MB/s")
	p.run()
	c.Nodes[1].Stop()
	p.use(c.At.Clients[0], c.At.Clients[2])
	p.awaitBrokers(3)
	p.wantRecords()
}

// TestUpgradeNodeByNode in test/e2e begins with the binaries of the earlier releases.
func upgrade(p *page) {
	c := p.cluster()
	p.leaveOut("ssh")
	p.await()
	c.Nodes[0].Restart()
	p.until(p.quoted(health))
	p.wantRecords()
}

func separateTheControllers(p *page) {
	c := p.cluster()
	for i, address := range c.At.Controllers {
		p.replace(fmt.Sprintf("10.0.0.%d:9093", i+1), address)
	}
	file := p.next()
	var controllers []*brokertest.Node
	var voters []string
	for i, address := range brokertest.Addresses(p, 3).Controllers {
		own := strings.NewReplacer("node.id=4", fmt.Sprint("node.id=", i+4), "10.0.0.4:9093", address)
		controllers = append(controllers, p.node(strings.Fields(own.Replace(file))...).Set("log.dirs="+p.TempDir(), patience))
		voters = append(voters, fmt.Sprintf("%d@%s", i+4, address))
	}
	brokertest.StartAll(controllers...)
	p.wantText(p.run(), "the voters are 4,5,6")
	p.wantRecords()
	if !effort.Full() {
		return // The further steps have six restarts, and no new command.
	}
	newVoters := "controller.quorum.voters=" + strings.Join(voters, ",")
	for _, n := range c.Nodes {
		n.Set(p.quoted("process.roles=broker"), newVoters).Restart()
		p.until(p.quoted(health))
	}
	for _, n := range controllers {
		n.Set(newVoters).Restart()
	}
	p.wantRecords()
}
