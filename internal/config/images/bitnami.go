package images

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Bitnami's image takes Kafka's settings from variables KAFKA_CFG_*. It has variables of its own for
// users and certificates, and copies the directory BitnamiMounted into bitnamiConfig at its start.
const (
	BitnamiPrefix  = "KAFKA_CFG_"
	BitnamiMounted = "/bitnami/kafka/config"
	bitnamiConfig  = "/opt/bitnami/kafka/config"
)

// BitnamiVariables are not settings of Kafka. With the suffix _FILE each names a file with its value.
var BitnamiVariables = []string{
	"KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD",
	"KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD", "KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD",
	"KAFKA_CERTIFICATE_PASSWORD", "KAFKA_TLS_TYPE", "KAFKA_TLS_TRUSTSTORE_FILE", "KAFKA_TLS_CLIENT_AUTH", "KAFKA_MOUNTED_CONF_DIR",
	"KAFKA_NODE_ID_COMMAND", "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND",
	// These are for Kafka's format step and for the files of Kafka's tools in the image.
	"KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_SKIP_KRAFT_STORAGE_INIT", "KAFKA_INITIAL_CONTROLLERS",
	"KAFKA_CLIENT_LISTENER", "KAFKA_CLIENT_LISTENER_NAME", "KAFKA_CLIENT_SASL_MECHANISM",
}

// BitnamiClientAuth matches the variable with ssl.client.auth of one listener.
var BitnamiClientAuth = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^KAFKA_TLS_(.+)_CLIENT_AUTH$`)
})

// bitnamiAliases has the settings for which KAFKA_X is stronger than KAFKA_CFG_X in Bitnami's image.
var bitnamiAliases = []string{"advertised.listeners", "auto.create.topics.enable", "broker.id", "controller.quorum.voters", "default.replication.factor",
	"delete.topic.enable", "inter.broker.listener.name", "listener.security.protocol.map", "listeners", "log.dirs", "log.flush.interval.messages",
	"log.flush.interval.ms", "log.retention.bytes", "log.retention.hours", "log.segment.bytes", "message.max.bytes", "node.id", "num.io.threads",
	"num.network.threads", "num.partitions", "num.recovery.threads.per.data.dir", "offsets.topic.replication.factor", "process.roles",
	"socket.receive.buffer.bytes", "socket.request.max.bytes", "socket.send.buffer.bytes", "ssl.endpoint.identification.algorithm",
	"transaction.state.log.min.isr", "transaction.state.log.replication.factor"}

// bitnamiOldNames has the variables of old images with their settings.
var bitnamiOldNames = map[string]string{
	"KAFKA_LOGS_DIRS": "log.dirs", "KAFKA_SEGMENT_BYTES": "log.segment.bytes", "KAFKA_MAX_MESSAGE_BYTES": "message.max.bytes",
}

// bitnamiListenerNames restores the underscore in the two names of listeners that Bitnami knows.
var bitnamiListenerNames = strings.NewReplacer("name.sasl.ssl.", "name.sasl_ssl.", "name.sasl.plaintext.", "name.sasl_plaintext.")

func isBitnamiVariable(name string) bool {
	return slices.Contains(BitnamiVariables, name) || slices.Contains(BitnamiVariables, strings.TrimSuffix(name, "_FILE")) ||
		BitnamiClientAuth().MatchString(name)
}

// IsBitnamiName reports whether only Bitnami's image takes a setting from this variable.
func IsBitnamiName(name string) bool {
	return strings.HasPrefix(name, BitnamiPrefix) || bitnamiOldNames[name] != ""
}

// IsBitnami reports whether the variables were written for Bitnami's image.
func (e Environment) IsBitnami() bool {
	for name := range e.Variables {
		if strings.HasPrefix(name, BitnamiPrefix) || isBitnamiVariable(name) {
			return true
		}
	}
	return e.Variables["ALLOW_PLAINTEXT_LISTENER"] != ""
}

// BitnamiFile returns the path of a file in one of Bitnami's directories for the configuration, or
// "".
func (e Environment) BitnamiFile(name string) string {
	return FirstFile(e.Path(cmp.Or(e.Variables["KAFKA_MOUNTED_CONF_DIR"], BitnamiMounted), name), e.Path(bitnamiConfig, name))
}

// CopiedByBitnami returns the place of a file that Bitnami's image would have copied to the path. It
// returns other paths unchanged.
func (e Environment) CopiedByBitnami(path string) string {
	if name, ok := strings.CutPrefix(path, bitnamiConfig+"/"); ok {
		return cmp.Or(e.BitnamiFile(name), path)
	}
	return path
}
