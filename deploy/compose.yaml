# Three nodes with TLS, logins, ACLs and a schema registry. In a clone:
#
#   docker build -t millrace .
#   docker compose -f deploy/compose.yaml up -d
#   echo hello | docker compose -f deploy/compose.yaml exec -T millrace-1 /millrace produce greetings
#
# docs/how-to/run-with-compose.md says how other clients connect.
name: millrace

x-node: &node
  image: ${MILLRACE_IMAGE:-millrace}
  command: [server, --secrets=/etc/millrace/secrets]
  depends_on:
    secrets: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 90s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  # CLIENTS is for other containers, and HOST for the published ports.
  KAFKA_LISTENERS: CLIENTS://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CLIENTS:SASL_SSL,CONTROLLER:SSL,HOST:SASL_SSL
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@millrace-1:9093,2@millrace-2:9093,3@millrace-3:9093
  # A node that starts with a new volume replaces its lost vote.
  KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: "true"
  # The schema registry is on port 8081, with the same certificates and users.
  KAFKA_MILLRACE_SCHEMAS_LISTENER: "true"
  # The login of commands that run with docker compose exec.
  MILLRACE_TLS_CA: /etc/millrace/secrets/ca.crt
  MILLRACE_SASL_USER: admin
  MILLRACE_SASL_PASSWORD_FILE: /etc/millrace/secrets/admin-password

services:
  # The first run creates the CA and the passwords. Later runs keep them.
  secrets:
    image: ${MILLRACE_IMAGE:-millrace}
    command: [cluster, secrets, /var/lib/millrace]
    network_mode: none
    healthcheck: {disable: true}
    volumes: ["secrets:/var/lib/millrace"]

  millrace-1:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: CLIENTS://millrace-1:9092,HOST://127.0.0.1:19092
    ports: ["127.0.0.1:19092:9094", "127.0.0.1:18081:8081"]
    volumes: ["data-1:/var/lib/millrace", "secrets:/etc/millrace/secrets:ro"]

  millrace-2:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: CLIENTS://millrace-2:9092,HOST://127.0.0.1:29092
    ports: ["127.0.0.1:29092:9094", "127.0.0.1:28081:8081"]
    volumes: ["data-2:/var/lib/millrace", "secrets:/etc/millrace/secrets:ro"]

  millrace-3:
    <<: *node
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: CLIENTS://millrace-3:9092,HOST://127.0.0.1:39092
    ports: ["127.0.0.1:39092:9094", "127.0.0.1:38081:8081"]
    volumes: ["data-3:/var/lib/millrace", "secrets:/etc/millrace/secrets:ro"]

volumes:
  secrets:
  data-1:
  data-2:
  data-3:
