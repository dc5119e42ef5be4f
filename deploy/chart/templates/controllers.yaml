{{- if include "millrace.controllers" . }}
{{- $name := include "millrace.controllerName" . }}
{{- $context := dict "Values" .Values "Release" .Release "Chart" .Chart "Template" .Template "millraceController" true }}
{{- include "millrace.statefulSet" $context }}
---
# The DNS names of the controllers. The ServiceMonitor selects this Service by its labels.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "millrace.controllerPods" . | nindent 4 }}
  ports:
    - {name: tcp-controller, port: 9093, targetPort: controller}
    - {name: tcp-admin, port: 9644, targetPort: admin}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "millrace.controllerPods" . | nindent 6 }}
{{- end }}
