{{/*
Brings .Values into the one form that the templates read. Every template begins with it, because Helm fixes no order.
A section is missing if its key was left empty, or if --reuse-values took the defaults of an older chart.
*/}}
{{- define "pgkeeper.normalize" -}}
{{- $values := .Values }}
{{- range $key, $default := include "pgkeeper.sections" . | fromYaml }}
  {{- if not (get $values $key) }}{{ $_ := set $values $key $default }}{{ end }}
{{- end }}
{{- $_ := set $values.backup "options" ($values.backup.options | default dict) }}
{{- include "pgkeeper.defaultRetention" . }}
{{- $_ := set $values.metrics "podMonitor" ($values.metrics.podMonitor | default dict) }}
{{- /* `--reuse-values --set pooler.enabled=true` on a release whose stored values lack that section gives only that key. */}}
{{- $_ := set $values.pooler "replicas" ($values.pooler.replicas | default 2) }}
{{- if kindIs "string" $values.hba }}{{ $_ := set $values "hba" (splitList "\n" (trim $values.hba)) }}{{ end }}

{{- $secrets := list }}
{{- range $values.imagePullSecrets }}{{ $secrets = append $secrets (ternary . (dict "name" .) (kindIs "map" .)) }}{{ end }}
{{- $_ := set $values "imagePullSecrets" $secrets }}

{{- /* `--set settings.pg_keeper.lease_ttl=5s` makes a map of pg_keeper. */}}
{{- range $prefix, $group := $values.settings }}
  {{- if kindIs "map" $group }}
    {{- range $name, $value := $group }}{{ $_ := set $values.settings (printf "%s.%s" $prefix $name) $value }}{{ end }}
    {{- $_ := unset $values.settings $prefix }}
  {{- end }}
{{- end }}
{{- /* YAML reads on, off, y and n as booleans. */}}
{{- range $name, $value := $values.settings }}
  {{- if and (kindIs "bool" $value) (hasPrefix "pg_keeper." $name) }}{{ $_ := set $values.settings $name (ternary "on" "off" $value) }}{{ end }}
{{- end }}
{{- range $name, $value := $values.backup.options }}
  {{- if kindIs "bool" $value }}{{ $_ := set $values.backup.options $name (ternary "y" (ternary "off" "n" (hasPrefix "log-level-" $name)) $value) }}{{ end }}
{{- end }}

{{- $maps := list $values.image $values.auth $values.persistence $values.restore $values.settings $values.backup.options $values.nodeSelector $values.pooler.settings }}
{{- $labels := list $values.podLabels $values.hook.podLabels $values.metrics.podMonitor.labels }}
{{- $annotations := list $values.podAnnotations $values.hook.podAnnotations $values.service.annotations $values.serviceAccount.annotations }}
{{- range concat $maps $labels $annotations $secrets | compact }}{{ include "pgkeeper.makeText" (prepend (keys .) .) }}{{ end }}
{{- range concat $values.env $values.tolerations }}{{ include "pgkeeper.makeText" (list . "value") }}{{ end }}
{{- include "pgkeeper.makeText" (list $values.backup "stanza" "existingClaim" "existingSecret") }}
{{- include "pgkeeper.makeText" (list $values "startEmpty") }}
{{- $_ := set $values "startEmpty" ($values.startEmpty | default "") }}
{{- include "pgkeeper.makeText" (list $values.tls "existingSecret") }}
{{- include "pgkeeper.makeText" (list $values.metrics "existingSecret") }}
{{- include "pgkeeper.makeText" (list $values.serviceAccount "name") }}
{{- end -}}

{{/*
Only a new release gets these options of pgBackRest, and an upgraded one keeps what it has. values.yaml cannot hold them:
Helm would apply them to existing releases, and the type of the retention would turn a user's count of backups into days.
It runs once, because normalize removes a user's null.
*/}}
{{- define "pgkeeper.defaultRetention" -}}
{{- $options := .Values.backup.options }}
{{- if not (hasKey .Values.backup "hasRetention") }}
  {{- /* repo1-block is left out, because the chart cannot know whether the image's pgBackRest has it. */}}
  {{- $lines := "compress-type=zst\nrepo1-bundle=y\nrepo1-retention-full=14\nrepo1-retention-full-type=time" }}
  {{- $hasRetention := hasKey $options "repo1-retention-full" }}
  {{- if .Release.IsUpgrade }}
    {{- $lines = lookup "v1" "ConfigMap" .Release.Namespace (include "pgkeeper.name" .) | dig "data" "pgbackrest.conf" "compress-type=lz4\nrepo1-retention-full=2" }}
  {{- else }}
    {{- with .Values.backup.existingSecret }}
      {{- if lookup "v1" "Secret" $.Release.Namespace (toString .) | dig "data" "PGBACKREST_REPO1_RETENTION_FULL" "" }}{{ $hasRetention = true }}{{ end }}
    {{- end }}
    {{- range .Values.env }}{{ if eq .name "PGBACKREST_REPO1_RETENTION_FULL" }}{{ $hasRetention = true }}{{ end }}{{ end }}
  {{- end }}
  {{- range regexFindAll (printf "(?m)^(compress-type|repo1-bundle%s)=.*$" (ternary "" "|repo1-retention-full(-type)?" $hasRetention)) $lines -1 }}
    {{- $line := splitList "=" . }}
    {{- if not (hasKey $options (first $line)) }}{{ $_ := set $options (first $line) (last $line) }}{{ end }}
  {{- end }}
{{- end }}
{{- $_ := set .Values.backup "hasRetention" true }}
{{- end -}}

{{- define "pgkeeper.sections" -}}
image: {repository: localhost/pgkeeper, pullPolicy: IfNotPresent}
auth: {}
settings: {}
persistence: {size: 10Gi}
tls: {}
networkPolicy: {}
backup: {}
restore: {}
metrics: {annotations: true}
service: {type: ClusterIP, port: 5432}
serviceAccount: {}
resources: {}
tolerations: []
podAnnotations: {}
podLabels: {}
env: []
proxy: {replicas: 2, maxConnections: 4000}
pooler: {}
hook: {}
{{- end -}}

{{/* Takes a list of a map and some of its keys. Turns their values into strings, and removes those that are null. */}}
{{- define "pgkeeper.makeText" -}}
{{- $map := first . }}
{{- range $key := rest . }}
  {{- $value := index $map $key }}
  {{- if kindIs "invalid" $value }}{{ $_ := unset $map $key }}
  {{- else if kindIs "slice" $value }}{{ $_ := set $map $key (join ", " $value) }}
  {{- /* Helm reads every number as a float, and toString would give 1e+06. */}}
  {{- else if not (kindIs "string" $value) }}{{ $_ := set $map $key (toJson $value) }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The bytes of a quantity of Kubernetes. The API server stores 1.5Ti as 1536Gi, so the texts cannot be compared. */}}
{{- define "pgkeeper.bytes" -}}
{{- $unit := regexFind "[A-Za-z]+$" . }}
{{- $factors := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- mulf (trimSuffix $unit .) (get $factors $unit) | int64 }}
{{- end -}}

{{/* A duration of the chart, as the worker's settings take it. */}}
{{- define "pgkeeper.duration" -}}
{{- if hasSuffix "w" . }}{{ trimSuffix "w" . | atoi | mul 7 }}d{{ else }}{{ replace "m" "min" . }}{{ end }}
{{- end -}}
