{{- include "millrace.checks" . }}
{{- include "millrace.statefulSet" . }}
