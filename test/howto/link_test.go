package howto

import (
	"fmt"

	"github.com/millrace/millrace/internal/testing/binary"
	"github.com/millrace/millrace/internal/testing/brokertest"
)

const fewCoordinators = "offsets.topic.num.partitions=2"

// wantBilling checks that the group billing continues with exactly these numbers at a broker.
func (p *page) wantBilling(broker string, first, last int) {
	p.Helper()
	p.shell(fmt.Sprintf("millrace consume orders -b %s -g billing -o start -e | sort -n | diff - <(seq %d %d)", broker, first, last))
}

func (p *page) addOrders(broker string, first, last int) {
	p.Helper()
	p.shell(fmt.Sprintf("seq %d %d | millrace produce orders -b %s", first, last, broker))
}

func (p *page) confirmLinkCommands() {
	for _, command := range []string{"link promote", "link failover", "link return", "link delete", "topic delete"} {
		p.confirm("millrace " + command)
	}
}

// A node of Millrace takes the place of Kafka here. test/compat links a real one.
func moveFromKafka(p *page) {
	kafka := p.single(fewCoordinators).Kafka
	p.wantBilling(kafka, 1, 100)
	p.shell("echo secret | millrace user add alice --password-file -")
	c := brokertest.NewCluster(p.T, binary.Path(p), make([]string, 3), patience, brokertest.NoDemotion, fewCoordinators)
	c.Start(0, 1, 2)
	p.use(c.At.Clients...)
	p.awaitBrokers(3)
	here := c.At.Clients[0]
	p.confirmLinkCommands()
	p.run()
	p.run()
	p.wantRecords()

	p.addOrders(kafka, 101, 110)
	p.wantBilling(kafka, 101, 110)
	p.addOrders(kafka, 111, 120)
	p.run()
	p.wantBilling(here, 111, 120)

	p.run()
	p.addOrders(here, 121, 130)
	p.wantBilling(here, 121, 130)
	p.addOrders(here, 131, 140)

	p.run()
	p.wantBilling(kafka, 131, 140)
	p.addOrders(kafka, 141, 150)
	p.run()

	p.run()
	p.run()
	p.addOrders(here, 151, 160)
	p.wantBilling(here, 141, 160)
}

func keepAStandby(p *page) {
	primary := p.single(fewCoordinators)
	p.wantBilling(primary.Kafka, 1, 100)
	p.addOrders(primary.Kafka, 101, 110)
	standby := p.node(brokertest.Addresses(p, 1).Settings(0)...).Set("log.dirs="+p.TempDir(), fewCoordinators).StartAndAwait()
	p.replace("primary1:9092", primary.Kafka)
	p.replace("standby1:9092", standby.Kafka)
	p.confirmLinkCommands()
	p.run()
	p.wantText(p.run(), p.quoted("BEHIND"))

	p.run()
	p.run()

	// The standby misses the last record of the primary.
	standby.Stop()
	p.shell("echo uncopied | millrace produce orders")
	primary.Kill()
	standby.StartAndAwait()
	p.run()
	p.run()
	p.addOrders(standby.Kafka, 111, 120)
	p.wantBilling(standby.Kafka, 101, 120)
	p.addOrders(standby.Kafka, 121, 130)

	primary.StartAndAwait()
	p.run()
	p.shell("grep uncopied orders.json")
	p.run()
	p.run()
	p.addOrders(primary.Kafka, 131, 140)
	p.wantBilling(primary.Kafka, 121, 140)
}
