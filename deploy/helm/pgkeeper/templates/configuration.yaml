{{- include "pgkeeper.normalize" . -}}
{{- $name := include "pgkeeper.name" . }}
{{- $settings := dict "pg_keeper.cluster_name" $name }}
{{- if .Values.backup.enabled }}
{{- $_ := set $settings "archive_timeout" "4min" }}
{{- $_ := set $settings "pg_keeper.backup_at" .Values.backup.at }}
{{- $_ := set $settings "pg_keeper.backup_every" (include "pgkeeper.duration" .Values.backup.every) }}
{{- $_ := set $settings "pg_keeper.backup_full_every" (include "pgkeeper.duration" .Values.backup.fullEvery) }}
{{- end }}
{{- range $setting, $value := .Values.settings }}{{ $_ := set (unset $settings (lower $setting)) $setting $value }}{{ end }}
{{- $poolRule := ternary "host postgres pgkeeper_pool all scram-sha-256" "" (.Values.pooler.enabled | default false) }}
# Running pods reload these files. Whatever depends on a pod's mounts is in the StatefulSet instead.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "pgkeeper.metadata" (list . "" "node") | nindent 2 }}
  annotations:
    pgkeeper/start-empty: {{ quote .Values.startEmpty }}
data:
  postgresql.conf: |
    {{- range $setting, $value := $settings }}
    {{ $setting }} = '{{ $value | replace "\\" "\\\\" | replace "'" "''" }}'
    {{- end }}
  pg_hba.conf: |
    {{- with $poolRule }}
    {{ . }}
    {{- end }}
    # From the value `hba`.
    {{- range .Values.hba }}
    {{ . }}
    {{- end }}
  # A pod that has no certificate yet must not get this rule, so it has its own file.
  pg_hba-tls-required.conf: |
    hostnossl all all all reject
    hostnossl replication all all reject
    {{- with $poolRule }}
    {{ . }}
    {{- end }}
    {{- range .Values.hba }}
    {{ . }}
    {{- end }}
  pgbackrest.conf: |
    [global]
    {{- $options := dict "log-level-file" "off" "log-level-console" "warn" "lock-path" "/tmp/pgbackrest" "spool-path" "/tmp/pgbackrest-spool" }}
    {{- if .Values.backup.existingClaim }}{{ $_ := set $options "repo1-path" "/backups" }}{{ end }}
    {{- range $option, $value := .Values.backup.options }}{{ $_ := set $options $option $value }}{{ end }}
    {{- range $option, $value := $options }}
    {{ $option }}={{ $value }}
    {{- end }}

    [{{ include "pgkeeper.stanza" . }}]
    pg1-path=/var/lib/pgkeeper/data
    pg1-socket-path=/tmp
    pg1-user=postgres
{{- with .Values.initScripts }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "pgkeeper.metadata" (list $ "-init" "node") | nindent 2 }}
data:
  {{- toYaml . | nindent 2 }}
{{- end }}
