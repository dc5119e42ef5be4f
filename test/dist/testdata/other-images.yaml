# Health checks, init containers and users as Compose files for other images have them.
name: millrace-test-other-images

x-broker: &broker
  image: millrace-testcontainers
  healthcheck: &check {interval: 1s, timeout: 20s, retries: 100}

services:
  apache:
    <<: *broker
    user: "1000"
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://apache:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
    volumes: ["${DATA}:/var/lib/kafka/data"]
    healthcheck:
      <<: *check
      test: ["CMD-SHELL", "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list"]

  # It advertises only a published port, which the container itself cannot reach.
  confluent:
    <<: *broker
    image: millrace-testcontainers:7.9.0
    user: root
    environment:
      KAFKA_BROKER_ID: 1
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_LISTENERS: PLAINTEXT://:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:29092
    healthcheck:
      <<: *check
      test: ["CMD-SHELL", "nc -z localhost 9092 && kafka-broker-api-versions --bootstrap-server localhost:9092"]

  bitnami:
    <<: *broker
    user: "1001"
    command: [/opt/bitnami/scripts/kafka/entrypoint.sh, /opt/bitnami/scripts/kafka/run.sh]
    environment:
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://bitnami:9092
    volumes: ["bitnami:/bitnami/kafka"]
    healthcheck:
      <<: *check
      test: ["CMD-SHELL", "bash -c 'echo > /dev/tcp/bitnami/9092' && kafka-cluster.sh cluster-id --bootstrap-server :9092"]

  # The image without a shell, with a user as OpenShift chooses it
  production:
    image: millrace
    user: "1000680000:0"
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://production:9092
      KAFKA_MILLRACE_SCHEMAS_LISTENER: "true"
    healthcheck:
      <<: *check
      test: ["CMD", "kafka-topics", "--bootstrap-server", "localhost:9092", "--list"]

  init:
    image: millrace-testcontainers
    command:
      - /bin/bash
      - -ec
      - |
        until nc -z apache 9092; do sleep 1; done
        kafka-topics.sh --bootstrap-server apache:9092 --create --if-not-exists --topic a --partitions 3 --config retention.ms=-1
        cub kafka-ready -b bitnami:9092 1 120
        cub sr-ready production 8081 120
        for broker in {bitnami,production}; do
          /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server $$broker:9092 --create --if-not-exists --topic a --partitions 3
        done

  application:
    image: millrace-testcontainers
    command: [sleep, "3600"]
    stop_grace_period: 0s
    depends_on:
      apache: {condition: service_healthy}
      confluent: {condition: service_healthy}
      bitnami: {condition: service_healthy}
      production: {condition: service_healthy}
      init: {condition: service_completed_successfully}

volumes:
  bitnami:
