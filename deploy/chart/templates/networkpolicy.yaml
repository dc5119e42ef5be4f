{{- if .Values.networkPolicy }}
{{- $brokers := include "millrace.ownPods" . | fromYaml }}
{{- $ports := list 9092 9644 }}
{{- if .Values.external.enabled }}{{ $ports = append $ports 9094 }}{{ end }}
{{- if include "millrace.schemas" . }}{{ $ports = append $ports 8081 }}{{ end }}
{{- $sets := list (dict "name" (include "millrace.name" .) "pods" $brokers "open" $ports) }}
{{- if include "millrace.controllers" . }}
  {{- $controllers := include "millrace.controllerPods" . | fromYaml }}
  {{- $sets = append $sets (dict "name" (include "millrace.controllerName" .) "pods" $controllers "open" (list 9644)) }}
{{- end }}
{{- range $sets }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{ toJson .pods }}
  policyTypes: [Ingress]
  ingress:
    # Controllers connect to brokers, too, and brokers replicate over this port.
    - ports: [{port: 9093}]
      from:
        {{- range $sets }}
        - podSelector:
            matchLabels: {{ toJson .pods }}
        {{- end }}
    - ports:
        {{- range .open }}
        - port: {{ . }}
        {{- end }}
{{- end }}
{{- end }}
