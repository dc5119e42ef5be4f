{{/* The options of the map `bucket` that have a value and apply to `url`, as a map in YAML. */}}
{{- define "millrace.bucketOptions" -}}
{{- if hasPrefix "s3://" .url -}}
{{- range $key := list "endpoint" "region" "credentials" "checksum" "addressing" "encryption" -}}
{{- with get $.bucket $key }}
{{ $key }}: {{ replace "$" "$$" . | toJson }}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
