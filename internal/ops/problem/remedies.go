package problem

import (
	"github.com/millrace/millrace/internal/base/text"
	"github.com/millrace/millrace/internal/client"
)

// Remedy returns the remedy for an error of the client, or "".
func Remedy(e *client.Error) string { return text.DidYouMean(e.Name, e.Existing, remedies[e.Kind]) }

var remedies = map[client.Kind]string{
	client.Unreachable:      "check advertised.listeners of the brokers; millrace doctor --only cluster shows the wrong one",
	client.NotAuthenticated: "check the user and the password",
	client.NotAuthorized:    "the log of the broker names the missing permission; millrace acl add adds it",
	client.Hidden: "use a super user, or allow the operations describe and describe-configs on the cluster and on the topic '*', " +
		"without an ACL that denies one",
	client.Unsupported: "millrace doctor --only cluster shows the missing APIs",
	client.NoReports:   "upgrade the cluster; millrace cluster info and millrace group lag work with every broker",
	client.NoCoordinator: "check that all partitions of __consumer_offsets have a leader, with millrace topic describe; " +
		"if the topic does not exist, offsets.topic.replication.factor may be larger than the number of brokers; " +
		"millrace cluster health shows whether the number or memory of groups is at its limit",
	client.UnlistedTxns:     "start its brokers",
	client.UndecidedTxns:    "start its brokers; their coordinator then ends the transactions",
	client.UnknownTopic:     "millrace topic list shows all topics",
	client.UnknownPartition: "the numbers begin at 0",
	client.UnknownGroup:     "millrace group list shows all groups",
	client.UnknownBroker:    "millrace cluster info shows all brokers",
	client.BrokerDown:       "millrace cluster health shows the problems",
	client.NoListener:       "add that listener to each broker, or use -b with the address of a listener that all brokers have",
	client.NoRegistry:       "name a registry with --registry URL, or start the brokers with millrace server --schemas",
	client.RegistryDown:     "check the address, and http or https; --registry URL names another registry, and --registry-ca FILE its certificate authority",
	client.RegistryLogin:    "use --registry-user, or check the password; the login for Kafka is sent only to a host of -b, with https or on loopback",
	client.UnknownSubject:   "millrace schema list shows all subjects, and millrace schema add adds one",
	client.UnknownSchema:    "millrace schema list SUBJECT shows the versions and their ids",
}
