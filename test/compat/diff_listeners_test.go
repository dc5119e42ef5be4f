//go:build compat

package compat

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/tools/brokerproc"
)

var listenerConversations = []talking{{name: "listeners", alone: true, speak: changedListeners}}

// changedListeners adds a listener to the broker and removes it. The changes that the two sides may
// decide differently are only validated.
func changedListeners(c *talk) {
	const protocols = "listener.security.protocol.map"
	names := []string{"listeners", "advertised.listeners", protocols}
	free, err := brokerproc.FreeAddresses("127.0.0.1")
	if err != nil {
		panic(stop(err.Error()))
	}
	inFile := strings.ReplaceAll(*c.quiet(4, describeConfigs(aBroker, "1", "listeners")).(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0].Value, " ", "")
	clients, controller, _ := strings.Cut(inFile, ",")
	added, mapped := "listeners="+inFile+",NEW://"+free[0], protocols+"=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,NEW:"
	validate := func(label string, all ...string) {
		r := changes(aBroker, "1", all...)
		r.ValidateOnly = true
		c.ask(label, 1, r)
	}
	// connects waits until the new listener accepts connections, or refuses them.
	connects := func(want bool) {
		for end := time.Now().Add(answerLimit); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			conn, err := net.Dial("tcp", free[0])
			if err == nil {
				_ = conn.Close()
			}
			if (err == nil) == want {
				return
			}
		}
		panic(stop(fmt.Sprintf("the new listener accepts connections: %t", !want)))
	}

	c.ask("for all brokers", 1, changes(aBroker, "", added, mapped+"PLAINTEXT"))
	validate("valid", added, mapped+"PLAINTEXT")
	validate("invalid: no protocol", added)
	validate("invalid: an unknown protocol", added, mapped+"TLS")
	validate("invalid: no port", "listeners="+inFile+",NEW://127.0.0.1", mapped+"PLAINTEXT")
	validate("invalid: a name twice", "listeners="+inFile+",PLAINTEXT://"+free[0])
	validate("invalid: a port twice", "listeners="+inFile+",NEW://"+c.side.addr, mapped+"PLAINTEXT")
	validate("invalid: without the controller listener", "listeners="+clients)
	validate("invalid: without the advertised listener", "listeners="+controller+",NEW://"+free[0], mapped+"PLAINTEXT")
	validate("invalid: another protocol", protocols+"=CONTROLLER:PLAINTEXT,PLAINTEXT:SSL")
	validate("without effect: a moved controller listener", "listeners="+clients+",CONTROLLER://"+free[0])
	validate("without effect: no key", added, mapped+"SSL")
	validate("advertised", added, mapped+"PLAINTEXT", "advertised.listeners="+clients+",NEW://"+free[0])

	c.ask("add", 1, changes(aBroker, "1", added, mapped+"PLAINTEXT"))
	connects(true)
	c.ask("with the new listener", 4, describeConfigs(aBroker, "1", names...))
	conn, err := net.Dial("tcp", free[0])
	if err != nil {
		panic(stop(err.Error()))
	}
	other := c.as("other")
	other.conn, other.in = conn, bufio.NewReader(conn)
	none := kmsg.NewPtrMetadataRequest()
	none.Topics = []kmsg.MetadataRequestTopic{}
	c.note("on the new listener", "brokers", itoa(len(other.quiet(12, none).(*kmsg.MetadataResponse).Brokers)))

	c.ask("remove", 1, changes(aBroker, "1", "-listeners", "-"+protocols))
	connects(false)
	_ = conn.SetReadDeadline(time.Now().Add(answerLimit)) // the read fails on a closed connection, too
	_, err = conn.Read(make([]byte, 1))
	c.note("after the removal", "its connection", reason(err))
	c.ask("without the new listener", 4, describeConfigs(aBroker, "1", names...))
}
