{{/*
The name of the application, in the selector and in the names of the objects. A parent chart may have
this chart several times, so a subchart takes its alias. A cluster that is installed under the name
millrace keeps it, because its selector and its volumes cannot be renamed.
*/}}
{{- define "millrace.app" -}}
{{- if not (hasKey . "millraceApp") -}}{{/* The context keeps the result, because each lookup is a request. */}}
  {{- $app := .Values.nameOverride | default "millrace" -}}
  {{- if and (not .Values.nameOverride) (ne .Chart.Name "millrace") (contains "/charts/" .Template.BasePath) -}}
    {{- $app = .Chart.Name | lower | replace "_" "-" | trunc 63 | trimAll "-" -}}
    {{- $name := include "millrace.nameOf" (dict "app" "millrace" "Release" .Release "Values" .Values) -}}
    {{- range $kind := list "ConfigMap" "Secret" -}}{{/* The Secret outlives the release. */}}
      {{- $labels := dig "metadata" "labels" dict (lookup "v1" $kind $.Release.Namespace $name) -}}
      {{- $own := and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (regexMatch (printf "^%s-[0-9]+[.]" $.Chart.Name) (get $labels "helm.sh/chart")) -}}
      {{- if and $own (eq (get $labels "app.kubernetes.io/name") "millrace") }}{{ $app = "millrace" }}{{ end -}}
    {{- end -}}
    {{- /* Argo CD and `helm template` see no objects, not even the Secret that they need. */ -}}
    {{- with and (ne $app "millrace") .Values.security.existingSecret -}}
      {{- if not (lookup "v1" "Secret" $.Release.Namespace .) -}}
        {{- fail (printf "the Secret %s cannot be seen, so the chart cannot tell whether the cluster %s is installed: set nameOverride to the label app.kubernetes.io/name of its pods, or to %s for a new cluster" . $.Chart.Name $app) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set . "millraceApp" $app -}}
{{- end -}}
{{- .millraceApp -}}
{{- end -}}

{{- define "millrace.name" -}}
{{ include "millrace.nameOf" (dict "app" (include "millrace.app" .) "Release" .Release "Values" .Values) }}
{{- end -}}

{{/* The name leaves room for the suffixes of pods and Services within 63 characters. */}}
{{- define "millrace.nameOf" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .app) (and (eq .app "millrace") (contains "millrace" .Release.Name)) -}}
{{- $name = .Values.fullnameOverride | default $name | replace "." "-" -}}
{{- if not (regexMatch "^[a-z]" $name) }}{{ $name = printf "millrace-%s" $name }}{{ end -}}
{{- if gt (len $name) 50 }}{{ $name = printf "%s-%s" (trunc 41 $name) (sha256sum $name | trunc 8) }}{{ end -}}
{{- $name -}}
{{- end -}}

{{/* Selectors cannot be changed, so these labels have no version. */}}
{{- define "millrace.selector" -}}
app.kubernetes.io/name: {{ include "millrace.app" . | toYaml }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/*
The labels that only the pods of this cluster have. They are those of the selector, and one more if
another installed StatefulSet has the same selector.
*/}}
{{- define "millrace.ownPods" -}}
{{- if not (hasKey . "millraceShared") -}}
  {{- $shared := false -}}
  {{- if contains "/charts/" .Template.BasePath -}}
    {{- $selector := include "millrace.selector" . | fromYaml -}}
    {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
      {{- if and (ne .metadata.name (include "millrace.name" $)) (deepEqual .spec.selector.matchLabels $selector) }}{{ $shared = true }}{{ end -}}
    {{- end -}}
  {{- end -}}
  {{- $_ := set . "millraceShared" $shared -}}
{{- end -}}
{{ include "millrace.selector" . }}
{{- if .millraceShared }}
millrace/cluster: {{ include "millrace.name" . | quote }}
{{- end -}}
{{- end -}}

{{- define "millrace.labels" -}}
{{ include "millrace.ownPods" . }}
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

{{/* "true" if the schema registry runs. An upgrade with --reuse-values may lack the value. */}}
{{- define "millrace.schemas" -}}
{{ if (.Values.schemas | default dict).enabled }}true{{ end }}
{{- end -}}

{{- define "millrace.secret" -}}
{{ .Values.security.existingSecret | default (include "millrace.name" .) }}
{{- end -}}

{{- define "millrace.voters" -}}
{{ include "millrace.controllers" . | default (min .Values.voters .Values.replicas) }}
{{- end -}}
