{{- $name := include "millrace.name" . }}
{{- $labels := merge (include "millrace.labels" . | fromYaml) .Values.metrics.labels }}
{{- if .Values.metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "millrace.ownPods" . | nindent 6 }}
      app.kubernetes.io/component: pods
  endpoints:
    - port: tcp-admin
      path: /metrics
      interval: {{ .Values.metrics.interval | quote }}
      {{- if .Values.security.enabled }}
      {{- $secret := include "millrace.secret" . | quote }}
      scheme: https
      tlsConfig:
        serverName: {{ include "millrace.host" . }}
        ca:
          secret: {name: {{ $secret }}, key: ca.crt}
      basicAuth:
        username: {name: {{ $secret }}, key: metrics-user}
        password: {name: {{ $secret }}, key: metrics-password}
      {{- end }}
      relabelings:
        # The alerts and the dashboard take a job for one cluster.
        - {action: replace, targetLabel: job, replacement: "millrace/{{ .Release.Namespace }}/{{ $name }}"}
        # The address of a pod changes at each start.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- with .Values.metrics.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- toYaml $labels | nindent 4 }}
spec:
  groups:
    {{- (fromYaml .).groups | required "metrics.alerts has no groups of rules; use --set-file metrics.alerts=deploy/alerts.yaml" | toYaml | nindent 4 }}
{{- end }}
{{- with .Values.metrics.dashboard }}
{{- $_ := (fromJson .).panels | required "metrics.dashboard has no panels; use --set-file metrics.dashboard=deploy/dashboard.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" $ | nindent 4 }}
    grafana_dashboard: "1"
data:
  millrace.json: {{ toJson . }}
{{- end }}
