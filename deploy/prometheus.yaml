# A configuration of Prometheus for the nodes of compose.yaml, from within their network.
# Paths are relative to this file. Prometheus must be able to read the two files in secrets/.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  # One job is one cluster. The alerts expect "millrace" in its name.
  - job_name: millrace
    scheme: https
    tls_config:
      ca_file: secrets/ca.crt
    basic_auth:
      username: metrics
      password_file: secrets/metrics-password
    static_configs:
      - targets: ["millrace-1:9644", "millrace-2:9644", "millrace-3:9644"]
