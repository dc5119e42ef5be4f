{{- $name := include "millrace.name" . }}
{{- $settings := include "millrace.settings" . }}
# The image has no shell that could compute the settings of a pod, so each pod has a file.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
data:
  {{- range $id := until (int .Values.replicas) }}
  {{- $host := printf "%s-%d.%s" $name $id (include "millrace.domain" $) }}
  {{- $advertised := printf "CLIENTS://%s:9092,CONTROLLER://%s:9093" $host $host }}
  {{- with $.Values.external }}
    {{- if .enabled }}
      {{- $outside := "${pod:HOST_IP}" }}
      {{- if .hosts }}{{ $outside = index .hosts $id }}{{ end }}
      {{- if or (not .hosts) (contains ":" $outside) }}{{ $outside = printf "[%s]" $outside }}{{ end }}
      {{- $port := ternary (add .firstNodePort $id) (int64 .port) (eq .type "NodePort") }}
      {{- $advertised = printf "%s,EXTERNAL://%s:%d" $advertised $outside $port }}
    {{- end }}
  {{- end }}
  {{ $name }}-{{ $id }}.properties: |
    node.id={{ $id }}
    advertised.listeners={{ $advertised }}
    # A voter that starts with a new volume replaces its lost vote.
    controller.quorum.auto.join.enable={{ lt $id (include "millrace.voters" $ | int) }}
    {{- $settings | trim | nindent 4 }}
  {{- end }}
