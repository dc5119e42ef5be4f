{{- $name := include "millrace.name" . }}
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
  {{- $port := ternary (add $.Values.external.firstNodePort $id) (int64 $.Values.external.port) (eq $.Values.external.type "NodePort") }}
  {{- with $.Values.external }}
    {{- if and .enabled .hosts }}
      {{- $outside := index .hosts $id }}
      {{- if contains ":" $outside }}{{ $outside = printf "[%s]" $outside }}{{ end }}
      {{- $advertised = printf "%s,EXTERNAL://%s:%d" $advertised $outside $port }}
    {{- end }}
  {{- end }}
  {{ $name }}-{{ $id }}: |
    node.id={{ $id }}
    advertised.listeners={{ $advertised }}
    # A voter that starts with a new volume replaces its lost vote.
    controller.quorum.auto.join.enable={{ and (not (include "millrace.controllers" $)) (lt $id (include "millrace.voters" $ | int)) }}
    external.port={{ $port }}
  {{- end }}
  {{- range $number := until (include "millrace.controllers" . | int) }}
  {{- $pod := printf "%s-%d" (include "millrace.controllerName" $) $number }}
  {{ $pod }}: |
    node.id={{ add 9000 $number }}
    advertised.listeners=CONTROLLER://{{ $pod }}.{{ include "millrace.controllerDomain" $ }}:9093
    controller.quorum.auto.join.enable=true
  {{- end }}
