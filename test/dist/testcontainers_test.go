//go:build dist

package dist

import (
	"runtime"
	"strings"
	"testing"
)

// module is what a module of Testcontainers does with Kafka's image.
type module struct {
	name    string
	env     []string // what differs from commonVariables
	command []string
	before  string   // log line that it awaits before it copies the script
	script  string   // the path of the script
	text    []string // lines of the script; MAPPED is host:port of the published port
	awaits  string   // log line that means ready
	port    string   // published port of the container
	open    []string // ports that must be open, in hexadecimal
}

// The steps come from the sources of testcontainers-java 2, testcontainers-go 0.44,
// testcontainers-node 11 and testcontainers-python 4.
var modules = []module{
	{
		name:    "java/KafkaContainer",
		command: []string{"sh", "-c", "while [ ! -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done; /tmp/testcontainers_start.sh"},
		env: []string{"CLUSTER_ID=4L6g3nShT-eMCtK--X86sw", "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094,TC-0://kafka:19092",
			"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TC-0:PLAINTEXT", "KAFKA_PROCESS_ROLES=broker,controller",
			"KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER", "KAFKA_NODE_ID=1", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094"},
		script: "/tmp/testcontainers_start.sh",
		text:   []string{"#!/bin/bash", "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://MAPPED,BROKER://kafka:9093,TC-0://kafka:19092", "/etc/kafka/docker/run "},
		awaits: ".*Transitioning from RECOVERY to RUNNING.*",
		port:   "9092",
	},
	{
		name:    "java/ConfluentKafkaContainer",
		command: []string{"sh", "-c", "while [ ! -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done; /tmp/testcontainers_start.sh"},
		env: []string{"CLUSTER_ID=4L6g3nShT-eMCtK--X86sw", "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
			"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "KAFKA_PROCESS_ROLES=broker,controller",
			"KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER", "KAFKA_NODE_ID=1", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094"},
		script: "/tmp/testcontainers_start.sh",
		text:   []string{"#!/bin/bash", "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://MAPPED,BROKER://kafka:9093", "/etc/confluent/docker/run "},
		awaits: ".*Transitioning from RECOVERY to RUNNING.*",
		port:   "9092",
	},
	{
		name:    "java/KafkaContainer of 1.x",
		command: []string{"sh", "-c", "while [ ! -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done; /tmp/testcontainers_start.sh"},
		env: []string{"KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
			"KAFKA_BROKER_ID=1", "KAFKA_ZOOKEEPER_CONNECT=localhost:2181"},
		script: "/tmp/testcontainers_start.sh",
		text: []string{"#!/bin/bash", "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://MAPPED,BROKER://kafka:9092", "echo '' > /etc/confluent/docker/ensure ",
			"echo 'clientPort=2181' > /tmp/zookeeper.properties", "zookeeper-server-start /tmp/zookeeper.properties &", "/etc/confluent/docker/run "},
		awaits: `.*\[KafkaServer id=\d+\] started.*`,
		port:   "9093",
	},
	{
		name:    "go",
		command: []string{"sh", "-c", "while [ ! -f /usr/sbin/testcontainers_start.sh ]; do sleep 0.1; done; bash /usr/sbin/testcontainers_start.sh"},
		env: []string{"KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094",
			"KAFKA_REST_BOOTSTRAP_SERVERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094",
			"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "KAFKA_BROKER_ID=1", "KAFKA_NODE_ID=1",
			"KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094"},
		script: "/usr/sbin/testcontainers_start.sh",
		text: []string{"#!/bin/bash", "source /etc/confluent/docker/bash-config", "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://MAPPED,BROKER://kafka:9092", "echo Starting Kafka KRaft mode",
			"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure",
			`echo 'kafka-storage format --ignore-formatted -t "$(kafka-storage random-uuid)" -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure`,
			"echo '' > /etc/confluent/docker/ensure", "/etc/confluent/docker/configure", "/etc/confluent/docker/launch"},
		awaits: ".*Transitioning from RECOVERY to RUNNING.*",
		port:   "9093",
	},
	{
		name:    "node",
		command: []string{"sh", "-c", "echo 'Waiting for script...'; while [ ! -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done; /tmp/testcontainers_start.sh"},
		env: []string{"KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092", "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
			"KAFKA_BROKER_ID=1", "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE=false", "KAFKA_ADVERTISED_LISTENERS=BROKER://localhost:9092", "KAFKA_ZOOKEEPER_CONNECT=localhost:2181"},
		before: "Waiting for script...",
		script: "/tmp/testcontainers_start.sh",
		text: []string{"#!/bin/bash", "export KAFKA_ADVERTISED_LISTENERS=BROKER://kafka:9092,PLAINTEXT://MAPPED", "echo '' > /etc/confluent/docker/ensure ",
			"echo 'clientPort=2181' > zookeeper.properties", "zookeeper-server-start zookeeper.properties &", "/etc/confluent/docker/run "},
		port: "9093",
		open: []string{"2385", "0885"},
	},
	{
		name:    "node/withKraft",
		command: []string{"sh", "-c", "echo 'Waiting for script...'; while [ ! -f /tmp/testcontainers_start.sh ]; do sleep 0.1; done; /tmp/testcontainers_start.sh"},
		env: []string{"KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094",
			"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "KAFKA_BROKER_ID=1", "KAFKA_NODE_ID=1", "CLUSTER_ID=4L6g3nShT-eMCtK--X86sw",
			"KAFKA_ADVERTISED_LISTENERS=BROKER://localhost:9092", "KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER"},
		before: "Waiting for script...",
		script: "/tmp/testcontainers_start.sh",
		text:   []string{"#!/bin/bash", "export KAFKA_ADVERTISED_LISTENERS=BROKER://kafka:9092,PLAINTEXT://MAPPED", "/etc/confluent/docker/run "},
		port:   "9093",
		open:   []string{"2385"},
	},
	{
		name:    "python/with_kraft",
		command: []string{"sh", "-c", "while [ ! -f /tc-start.sh ]; do sleep 0.1; done; sh /tc-start.sh"},
		env: []string{"KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094",
			"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "KAFKA_BROKER_ID=1", "KAFKA_NODE_ID=1",
			"KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER"},
		script: "/tc-start.sh",
		text: []string{"#!/bin/bash", "sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure",
			"echo 'kafka-storage format --ignore-formatted -t MkU3OEVBNTcwNTJENDM2Qk -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure",
			"export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://MAPPED,BROKER://kafka:9092", ". /etc/confluent/docker/bash-config",
			"/etc/confluent/docker/configure", "/etc/confluent/docker/launch"},
		awaits: ".*Kafka Server started.*",
		port:   "9093",
	},
}

// commonVariables are set by all modules.
var commonVariables = []string{"KAFKA_INTER_BROKER_LISTENER_NAME=BROKER", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1", "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1",
	"KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1", "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1", "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807",
	"KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0"}

func TestModulesOfTestcontainers(t *testing.T) {
	for _, m := range modules {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			host, guest := newMachine(t), newMachine(t)
			network(t, host, guest)
			const mapped = "49153"
			published(t, host, mapped, "10.77.0.2:"+m.port)
			i := load(t, "millrace-testcontainers-"+runtime.GOARCH+".tar")
			i.write(t, "etc/hosts", "127.0.0.1 localhost\n10.77.0.2 kafka\n")

			env := append(append([]string{}, commonVariables...), m.env...)
			container := start(t, i.command(guest, env, m.command...))
			if m.before != "" {
				container.await(m.before)
			}
			i.write(t, m.script, strings.ReplaceAll(strings.Join(m.text, "\n")+"\n", "MAPPED", "localhost:"+mapped))
			if m.awaits != "" {
				container.await(m.awaits)
			}
			for _, port := range m.open { // the condition is that of the module
				run(t, i.command(guest, env, "/bin/sh", "-c", "while ! cat /proc/net/tcp* | awk '{print $2}' | grep -i :"+port+"; do sleep 0.1; done"))
			}
			host.sendsAndReceives(t, "localhost:"+mapped, "orders")
			if strings.Contains(strings.Join(m.env, " "), "TC-0") { // another container, by withListener
				run(t, i.command(guest, env, "millrace", "consume", "orders", "-o", "start", "-n", "1", "-b", "kafka:19092"))
			}
		})
	}
}
