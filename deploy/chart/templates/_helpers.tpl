{{/* The name leaves room for the suffixes of pods and Services within 63 characters. */}}
{{- define "millrace.name" -}}
{{- $name := ternary .Release.Name (printf "%s-millrace" .Release.Name) (contains "millrace" .Release.Name) -}}
{{- $name = .Values.fullnameOverride | default $name | replace "." "-" -}}
{{- if not (regexMatch "^[a-z]" $name) }}{{ $name = printf "millrace-%s" $name }}{{ end -}}
{{- if gt (len $name) 50 }}{{ $name = printf "%s-%s" (trunc 41 $name) (sha256sum $name | trunc 8) }}{{ end -}}
{{- $name -}}
{{- end -}}

{{/* Selectors cannot be changed, so these labels have no version. */}}
{{- define "millrace.selector" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "millrace.labels" -}}
{{ include "millrace.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The DNS name of the Service for clients. */}}
{{- define "millrace.host" -}}
{{ include "millrace.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The DNS domain of the pods. */}}
{{- define "millrace.domain" -}}
{{ include "millrace.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "millrace.secret" -}}
{{ .Values.security.existingSecret | default (include "millrace.name" .) }}
{{- end -}}

{{- define "millrace.voters" -}}
{{ min .Values.voters .Values.replicas }}
{{- end -}}
