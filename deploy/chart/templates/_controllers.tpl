{{/* The number of separate controllers, or nothing. An upgrade with --reuse-values may lack the value. */}}
{{- define "millrace.controllers" -}}
{{ with (.Values.controllers | default dict).replicas }}{{ int . }}{{ end }}
{{- end -}}

{{/* The name of their StatefulSet, which has at most 52 characters. */}}
{{- define "millrace.controllerName" -}}
{{- $name := include "millrace.name" . -}}
{{- if gt (len $name) 41 }}{{ $name = printf "%s-%s" (trunc 32 $name) (sha256sum $name | trunc 8) }}{{ end -}}
{{ $name }}-controller
{{- end -}}

{{/* The DNS domain of their pods. */}}
{{- define "millrace.controllerDomain" -}}
{{ include "millrace.controllerName" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The labels of their pods. The Services and the disruption budget of the brokers must not select them. */}}
{{- define "millrace.controllerPods" -}}
app.kubernetes.io/name: {{ include "millrace.app" . | trunc 52 }}-controller
app.kubernetes.io/instance: {{ .Release.Name | quote }}
millrace/cluster: {{ include "millrace.name" . | quote }}
{{- end -}}
