apiVersion: v2
name: millrace
description: A cluster of Millrace, a Kafka broker in one static binary
type: application
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.25.0-0"
