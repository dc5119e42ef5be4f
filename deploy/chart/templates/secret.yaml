{{- if and .Values.security.enabled (not .Values.security.existingSecret) }}
{{- $name := include "millrace.name" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and their cluster keeps the password of admin.
    helm.sh/resource-policy: keep
data:
  {{- with (lookup "v1" "Secret" .Release.Namespace $name).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $authority := genCAWithKey "Millrace authority" 10950 (genPrivateKey "ecdsa") }}
  ca.crt: {{ $authority.Cert | b64enc }}
  ca.key: {{ $authority.Key | b64enc }}
  admin-password: {{ randAlphaNum 26 | b64enc }}
  metrics-user: {{ "metrics" | b64enc }}
  metrics-password: {{ randAlphaNum 26 | b64enc }}
  {{- end }}
{{- end }}
