{{/* The text of one value. Helm reads numbers as floats, and would print 1e+06. */}}
{{- define "millrace.value" -}}
{{- if kindIs "slice" . -}}
  {{- range $i, $item := . }}{{ if $i }},{{ end }}{{ include "millrace.value" $item }}{{ end -}}
{{- else if kindIs "float64" . -}}
  {{- if gt . 9007199254740991.0 }}{{ fail (printf "config: Helm rounds the number %v; put it in quotes" .) }}{{ end -}}
  {{- toJson . -}}
{{- else -}}
  {{- toString . -}}
{{- end -}}
{{- end -}}

{{/* Copies the map `from` into `into`. `--set config.num.partitions=6` gives nested maps. */}}
{{- define "millrace.flatten" -}}
{{- range $key, $value := .from -}}
  {{- $name := print $.prefix $key -}}
  {{- if not (regexMatch "^[A-Za-z0-9._-]+$" $name) -}}
    {{- fail (printf "config: %q is not the name of a setting" $name) -}}
  {{- else if kindIs "map" $value -}}
    {{- include "millrace.flatten" (dict "from" $value "into" $.into "prefix" (print $name ".")) -}}
  {{- else if not (kindIs "invalid" $value) -}}
    {{- $_ := set $.into $name (include "millrace.value" $value | replace "$" "$$") -}}{{/* Kubernetes expands $(NAME). */}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
The settings, as arguments of the server. With a configuration file the cluster would have Kafka's
defaults for replication. Pods beyond the voters do not change the arguments. The key
millraceController of the context asks for those of a separate controller. It gets the settings of
the brokers, too, because some of them take effect on the controller.
*/}}
{{- define "millrace.settings" -}}
{{- $set := dict -}}
{{- include "millrace.flatten" (dict "from" .Values.config "into" $set "prefix" "") -}}
{{- range list "node.id" "broker.id" "broker.rack" "process.roles" "log.dir" "log.dirs" "listeners" "advertised.listeners"
  "listener.security.protocol.map" "controller.listener.names" "controller.quorum.voters"
  "controller.quorum.bootstrap.servers" "controller.quorum.auto.join.enable" "millrace.admin.listener" "millrace.schemas.listener" -}}
  {{- if hasKey $set . }}{{ fail (printf "config: the chart sets %s itself; see values.yaml for its options" .) }}{{ end -}}
{{- end -}}

{{- $controller := .millraceController -}}
{{- $bucket := .Values.bucket | default dict -}}
{{- with and (not $controller) $bucket.url -}}
  {{- $own := dict "millrace.bucket" (replace "$" "$$" .) -}}
  {{- range $key, $value := include "millrace.bucketOptions" (dict "url" . "bucket" $bucket) | fromYaml -}}
    {{- $_ := set $own (print "millrace.bucket." $key) $value -}}
  {{- end -}}
  {{- range $key, $value := $own -}}
    {{- if hasKey $set $key }}{{ fail (printf "config: %s is also set by the value bucket; remove one of them" $key) }}{{ end -}}
    {{- $_ := set $set $key $value -}}
  {{- end -}}
{{- end -}}

{{- /* YAML reads on and off as true and false, which the image of an earlier release refuses. */ -}}
{{- range $key, $words := dict "millrace.console" (dict "true" "on" "false" "off") "millrace.admin.pprof" (dict "true" "always" "false" "never") -}}
  {{- with get $words (get $set $key) }}{{ $_ := set $set $key . }}{{ end -}}
{{- end -}}

{{- $voters := include "millrace.voters" . | int -}}
{{- $servers := list -}}
{{- $name := include "millrace.name" . -}}
{{- $domain := include "millrace.domain" . -}}
{{- if include "millrace.controllers" . -}}
  {{- $name = include "millrace.controllerName" . -}}
  {{- $domain = include "millrace.controllerDomain" . -}}
  {{- $_ := set $set "process.roles" (ternary "broker" "controller" (not $controller)) -}}
{{- end -}}
{{- range until $voters -}}
  {{- $servers = append $servers (printf "%s-%d.%s:9093" $name . $domain) -}}
{{- end -}}
{{- $_ := set $set "controller.quorum.bootstrap.servers" (join "," $servers) -}}
{{- $_ = set $set "log.dirs" "/var/lib/millrace/data" -}}

{{- $protocol := ternary "SASL_SSL" "PLAINTEXT" .Values.security.enabled -}}
{{- $_ = set $set "listeners" (print "CLIENTS://:9092,CONTROLLER://:9093" (ternary ",EXTERNAL://:9094" "" .Values.external.enabled)) -}}
{{- if $controller }}{{ $_ = set $set "listeners" "CONTROLLER://:9093" }}{{ end -}}
{{- $_ = set $set "listener.security.protocol.map"
  (printf "CLIENTS:%s,EXTERNAL:%s,CONTROLLER:%s" $protocol $protocol (ternary "SSL" "PLAINTEXT" .Values.security.enabled)) -}}
{{- if and .Values.security.enabled (hasKey $set "super.users") -}}
  {{- /* Without the principal of the nodes, the cluster would fall apart. */ -}}
  {{- if kindIs "slice" (get .Values.config "super.users") }}{{ fail "config: write super.users as one text, such as User:a;User:b" }}{{ end -}}
  {{- $_ = set $set "super.users" (print "User:admin;User:CN=millrace-node;" (get $set "super.users")) -}}
{{- end -}}

{{- if and (include "millrace.schemas" .) (not $controller) -}}
  {{- $short := printf "%s.%s" (include "millrace.name" .) .Release.Namespace -}}
  {{- $hosts := list (include "millrace.name" .) $short (print $short ".svc") (include "millrace.host" .) (get $set "millrace.schemas.hosts") -}}
  {{- $_ = set $set "millrace.schemas.hosts" (concat $hosts .Values.security.certificateNames | compact | join ",") -}}
  {{- $_ = set $set "millrace.schemas.listener" ":8081" -}}
{{- end -}}

{{- /* These settings differ between the pods, and come from the ConfigMap. */ -}}
{{- $_ = set $set "config.providers" (list "pod" (get $set "config.providers") | compact | join ",") -}}
{{- $_ = set $set "config.providers.pod.class" "org.apache.kafka.common.config.provider.FileConfigProvider" -}}
{{- range list "node.id" "advertised.listeners" "controller.quorum.auto.join.enable" -}}
  {{- $_ := set $set . (printf "${pod:/etc/millrace/pods/$(POD_NAME):%s}" .) -}}
{{- end -}}
{{- $_ = set $set "broker.rack" "$(RACK)" -}}
{{- if and .Values.external.enabled (not .Values.external.hosts) (not $controller) -}}
  {{- $port := "${pod:/etc/millrace/pods/$(POD_NAME):external.port}" -}}
  {{- $_ = set $set "advertised.listeners" (print (get $set "advertised.listeners") ",EXTERNAL://[$(HOST_IP)]:" $port) -}}
{{- end -}}

{{- /* A pod waits for others that are pending, instead of restarting each minute. */ -}}
{{- range $key, $value := dict "default.replication.factor" (min 3 .Values.replicas) "initial.broker.registration.timeout.ms" 3600000 -}}
  {{- if not (hasKey $set $key) }}{{ $_ := set $set $key $value }}{{ end -}}
{{- end -}}

{{- range $key, $value := $set }}
- {{ printf "--option=%s=%v" $key $value | toJson }}
{{- end -}}
{{- end -}}
