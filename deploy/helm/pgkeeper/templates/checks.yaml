{{- include "pgkeeper.normalize" . -}}
{{- /* The relations between values. The schema checks each value alone. */ -}}
{{- if regexMatch "^v?0[.][1-8]([.][0-9]+)?($|[-_@])" (.Values.image.tag | default "") }}
{{- fail "This chart needs an image of pgkeeper 0.9.0 or later. Change image.tag." }}
{{- end }}
{{- if and .Values.tls.required (not .Values.tls.existingSecret) }}
{{- fail "tls.required is for your own certificate. Set tls.existingSecret, or use access=restricted instead." }}
{{- end }}
{{- if and (eq (toString .Values.access) "restricted") (include "pgkeeper.isImageBefore010" .) }}
{{- fail "access=restricted needs an image of pgkeeper 0.10.0 or later. Change image.tag." }}
{{- end }}
{{- if .Values.tls.verifyNodes }}
{{- if not .Values.tls.existingSecret }}
{{- fail "tls.verifyNodes needs a certificate and its CA. Set tls.existingSecret." }}
{{- end }}
{{- with lookup "v1" "Secret" .Release.Namespace .Values.tls.existingSecret }}
{{- if not (dig "data" "ca.crt" "" .) }}
{{- fail (printf "tls.verifyNodes needs the certificate of the CA. Add it to the Secret %s as ca.crt." .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* A new pool serves only when the master has the new module. Kubernetes keeps an old pool meanwhile, if there is a second one. */}}
{{- if and .Values.pooler.enabled (eq (int .Values.pooler.replicas) 1) }}
{{- $images := dict }}
{{- range $suffix := list "" "-pool" }}
{{- range lookup "apps/v1" "StatefulSet" $.Release.Namespace (print (include "pgkeeper.name" $) $suffix) | dig "spec" "template" "spec" "containers" list }}
{{- $_ := set $images .name .image }}
{{- end }}
{{- end }}
{{- $old := ":v?0[.][0-9]([.][0-9]+)?($|[-_@])" }}
{{- $next := .Values.pooler.image | default (include "pgkeeper.image" .) }}
{{- if and (regexMatch $old (get $images "postgres")) (regexMatch $old (get $images "pgbouncer")) (not (regexMatch $old $next)) }}
{{- fail (printf "The only pool would not serve until the nodes have the new image. Upgrade with --set pooler.image=%s first, and then again with the new image." (get $images "pgbouncer")) }}
{{- end }}
{{- end }}
{{- range keys (.Values.pooler.settings | default dict) }}
{{- if regexMatch "^(pool_mode|admin_users|listen_.+|auth_.+|.+_tls_(sslmode|.+_file))$" . }}
{{- fail (printf "The chart sets %s itself. Remove it from pooler.settings." .) }}
{{- end }}
{{- end }}
{{- if and .Values.service.loadBalancerSourceRanges (ne .Values.service.type "LoadBalancer") }}
{{- fail "service.loadBalancerSourceRanges restricts only a load balancer. Set service.type=LoadBalancer, or use a NetworkPolicy." }}
{{- end }}
{{- if and .Values.serviceAccount.annotations (not .Values.serviceAccount.create) }}
{{- fail "serviceAccount.annotations are for an account that the chart creates. Set serviceAccount.create=true, or annotate your account." }}
{{- end }}
{{- $hasVolume := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" (include "pgkeeper.name" .)) }}
{{- /* A release that was restored may keep both values. The hook refuses its upgrade if the nodes have no data. */}}
{{- with and .Release.IsInstall (not $hasVolume) (include "pgkeeper.restoreProblem" .) }}
{{- fail . }}
{{- end }}
{{- if and .Values.restore.targetTime (not .Values.restore.stanza) }}
{{- fail "restore.targetTime needs a backup. Set restore.stanza." }}
{{- end }}
{{- if and .Values.backup.enabled (eq (get .Values.restore "stanza") (include "pgkeeper.name" .)) (not .Values.backup.stanza) }}
{{- fail "This release would archive into the stanza that it restores from, and expire its backups. Set backup.stanza to a new name, or to the same one if the old cluster is gone for good." }}
{{- end }}
{{- /* A Secret that does not exist yet is no mistake: the pods wait for it. */}}
{{- with and .Values.auth.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "pgkeeper.secret" .)) }}
{{- $runsInitdb := and $.Values.createCluster (not $.Values.restore.stanza) (not $hasVolume) }}
{{- $data := .data | default dict }}
{{- range list "pgkeeper-password" (ternary "postgres-password" "" $runsInitdb) (and $.Values.pooler.enabled "pool-password") | compact }}
{{- if not (hasKey $data .) }}
{{- fail (printf "The Secret %s of auth.existingSecret has no key %s. Add that key." $.Values.auth.existingSecret .) }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- if include "pgkeeper.isImageBefore010" . }}
{{- fail "backup.enabled needs an image of pgkeeper 0.10.0 or later. Change image.tag." }}
{{- end }}
{{- $seconds := dict "s" 1 "m" 60 "h" 3600 "d" 86400 "w" 604800 }}
{{- range $name, $value := pick .Values.backup "every" "fullEvery" }}
{{- if gt (mul (regexFind "[0-9]+" $value | atoi) (get $seconds (regexFind "[a-z]" $value))) (mul 366 86400) }}
{{- fail (printf "backup.%s is longer than the limit of 366d. Shorten it." $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- range keys .Values.backup.options }}
{{- if regexMatch "(s3-key-secret|s3-token|azure-key|cipher-pass|passphrase|customer-key)$" . }}
{{- fail (printf "backup.options would put %s into a ConfigMap. Put it into a Secret as PGBACKREST_%s, and name that in backup.existingSecret." . (upper . | replace "-" "_")) }}
{{- end }}
{{- end }}
{{- $isRemote := ne (get .Values.backup.options "repo1-type" | default "posix") "posix" | or (hasKey .Values.backup.options "repo1-host") }}
{{- $volumes := list }}
{{- range .Values.extraVolumes }}
{{- if has .name (list "data" "tmp" "hosts" "shared-memory" "configuration" "passwords" "tls" "init-scripts" "backups" (and $.Values.pooler.enabled "pool-password")) }}
{{- fail (printf "The chart has a volume called %s. Choose another name in extraVolumes." .name) }}
{{- end }}
{{- $volumes = append $volumes .name }}
{{- end }}
{{- range .Values.extraVolumeMounts }}
{{- if not (has .name $volumes) }}
{{- fail (printf "extraVolumeMounts names the volume %s. Add it to extraVolumes." .name) }}
{{- end }}
{{- end }}
{{- if and (include "pgkeeper.usesRepository" .) (not .Values.backup.existingClaim) (not $isRemote) }}
{{- fail "Backups and restores need a repository that all pods reach. Set backup.existingClaim, or repo1-type in backup.options." }}
{{- end }}
{{- $fixed := list "port" "listen_addresses" "data_directory" "hba_file" "unix_socket_directories" "ssl" "ssl_cert_file" "ssl_key_file" "pg_keeper.node_name" "pg_keeper.http_listen" "pg_keeper.http_cert_file" "pg_keeper.http_key_file" }}
{{- if .Values.backup.enabled }}{{ $fixed = concat $fixed (list "archive_mode" "archive_command") }}{{ end }}
{{- range keys .Values.settings }}
{{- if and $.Values.backup.enabled (regexMatch "^pg_keeper[.]backup_(command|every|full_every|at)$" (lower .)) }}
{{- fail (printf "backup.enabled schedules the backups already. Remove %s from settings, and use backup.every, backup.fullEvery and backup.at." .) }}
{{- end }}
{{- if has (lower .) $fixed }}
{{- fail (printf "The chart sets %s itself. Remove it from settings." .) }}
{{- end }}
{{- end }}
{{- /* Only a server can check a setting, but this mistake is plain. One that is deployed already holds up no upgrade. */}}
{{- $deployed := lookup "v1" "ConfigMap" .Release.Namespace (include "pgkeeper.name" .) | dig "data" "postgresql.conf" "" }}
{{- range $setting, $value := .Values.settings }}
{{- if and (regexMatch "^[0-9.]+ ?[KMGT]iB?$" $value) (not (contains "." $setting)) (not (contains (printf "%s = '%s'" $setting $value) $deployed)) }}
{{- fail (printf "settings.%s: PostgreSQL does not know the unit of %s. Write %s." $setting $value (regexReplaceAll "iB?$" $value "B" | replace "K" "k")) }}
{{- end }}
{{- end }}
