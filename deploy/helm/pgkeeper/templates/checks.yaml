{{- /* The relations between values. The schema checks each value alone. */ -}}
{{- if and .Values.tls.required (not .Values.tls.existingSecret) }}
{{- fail "tls.required needs a certificate. Set tls.existingSecret." }}
{{- end }}
{{- if and .Values.restore.targetTime (not .Values.restore.stanza) }}
{{- fail "restore.targetTime needs a backup. Set restore.stanza." }}
{{- end }}
{{- if and .Values.backup.enabled (eq .Values.restore.stanza (include "pgkeeper.name" .)) (not .Values.backup.stanza) }}
{{- fail "This release would archive into the stanza that it restores from, and expire its backups. Set backup.stanza to a new name, or to the same one if the old cluster is gone for good." }}
{{- end }}
{{- /* A Secret that does not exist yet is no mistake: the pods wait for it. */}}
{{- with and .Values.auth.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "pgkeeper.secret" .)) }}
{{- $hasVolume := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-0" (include "pgkeeper.name" $)) }}
{{- $runsInitdb := and $.Values.createCluster (not $.Values.restore.stanza) (not $hasVolume) }}
{{- $data := .data | default dict }}
{{- range list "pgkeeper-password" (ternary "postgres-password" "" $runsInitdb) | compact }}
{{- if not (hasKey $data .) }}
{{- fail (printf "The Secret %s of auth.existingSecret has no key %s. Add that key." $.Values.auth.existingSecret .) }}
{{- end }}
{{- end }}
{{- end }}
{{- range keys .Values.backup.options }}
{{- if regexMatch "(s3-key-secret|s3-token|azure-key|cipher-pass|passphrase|customer-key)$" . }}
{{- fail (printf "backup.options would put %s into a ConfigMap. Put it into a Secret as PGBACKREST_%s, and name that in backup.existingSecret." . (upper . | replace "-" "_")) }}
{{- end }}
{{- end }}
{{- $isRemote := ne (get .Values.backup.options "repo1-type" | default "posix") "posix" | or (hasKey .Values.backup.options "repo1-host") }}
{{- if and (include "pgkeeper.usesRepository" .) (not .Values.backup.existingClaim) (not $isRemote) }}
{{- fail "Backups and restores need a repository that all pods reach. Set backup.existingClaim, or repo1-type in backup.options." }}
{{- end }}
{{- $fixed := list "port" "listen_addresses" "data_directory" "hba_file" "unix_socket_directories" "ssl" "ssl_cert_file" "ssl_key_file" "pg_keeper.node_name" "pg_keeper.http_listen" "pg_keeper.http_cert_file" "pg_keeper.http_key_file" }}
{{- if .Values.backup.enabled }}{{ $fixed = concat $fixed (list "archive_mode" "archive_command") }}{{ end }}
{{- range keys .Values.settings }}
{{- if has (lower .) $fixed }}
{{- fail (printf "The chart sets %s itself. Remove it from settings." .) }}
{{- end }}
{{- end }}
