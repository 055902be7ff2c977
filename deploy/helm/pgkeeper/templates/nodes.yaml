{{- include "pgkeeper.normalize" . -}}
{{- $name := include "pgkeeper.name" . }}
{{- $token := include "pgkeeper.tokenSecret" . }}
{{- $tls := .Values.tls.existingSecret }}
{{- $usesRepository := include "pgkeeper.usesRepository" . }}
{{- $annotations := dict "kubectl.kubernetes.io/default-container" "postgres" }}
{{- /* A new repository needs its stanza and a first backup, which a master makes after its start. */}}
{{- if .Values.backup.enabled }}{{ $_ := set $annotations "checksum/backup-options" (toJson .Values.backup.options | sha256sum) }}{{ end }}
{{- if .Values.metrics.annotations }}{{ $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "8008") }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "pgkeeper.metadata" (list . "" "node") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready without a majority, so none can wait for the one before it.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "pgkeeper.selector" (list . "node") | nindent 6 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
  template:
    metadata:
      {{- include "pgkeeper.podMetadata" (list . "node" $annotations) | nindent 6 }}
    spec:
      {{- include "pgkeeper.pod" (list . "node") | nindent 6 }}
      {{- include "pgkeeper.affinity" (list . "node" .Values.antiAffinity) | nindent 6 }}
      topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      enableServiceLinks: true
      initContainers:
        - name: prepare
          {{- include "pgkeeper.container" . | nindent 10 }}
          {{- include "pgkeeper.script" (list . "read-password.sh" "prepare-pod.sh") | nindent 10 }}
          env:
            - {name: PEERS, value: {{ include "pgkeeper.peers" . | quote }}}
            {{- if .Values.pooler.enabled }}
            - {name: POOLS, value: {{ include "pgkeeper.pools" . | quote }}}
            {{- end }}
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- include "pgkeeper.login" . | nindent 12 }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: hosts, mountPath: /mnt}
            - {name: tmp, mountPath: /tmp}
      containers:
        - name: postgres
          {{- include "pgkeeper.container" . | nindent 10 }}
          env:
            - {name: PGDATA, value: /var/lib/pgkeeper/data}
            - {name: PGKEEPER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PGKEEPER_PEERS, value: {{ include "pgkeeper.peers" . | quote }}}
            - {name: PGKEEPER_PASSWORD_FILE, value: /etc/pgkeeper/passwords/pgkeeper-password}
            - {name: PGKEEPER_SETTINGS_FILE, value: /etc/pgkeeper/configuration/postgresql.conf}
            - {name: PGKEEPER_HBA_FILE, value: /etc/pgkeeper/configuration/pg_hba{{ if .Values.tls.required }}-tls-required{{ end }}.conf}
            - {name: PGKEEPER_STOP_TIMEOUT, value: {{ sub .Values.terminationGracePeriodSeconds 5 }}s}
            - {name: PGKEEPER_CREATE_ON_REQUEST, value: 'on'}
            - {name: PGKEEPER_SLOT_SHARE, value: '25'}
            {{- /* An image before 0.10.0 would warn of this variable. */}}
            {{- if and $token (not (include "pgkeeper.isImageBefore010" .)) }}
            - {name: PGKEEPER_HTTP_TOKEN_SOURCE, value: /etc/pgkeeper/http/http-token}
            {{- end }}
            {{- if not (include "pgkeeper.isImageBefore010" .) }}
            - {name: PGKEEPER_ACCESS, value: {{ .Values.access | default "" | quote }}}
            - {name: PGKEEPER_PROXIES, value: '{{ $name }}-proxy-pods{{ if .Values.pooler.enabled }},{{ $name }}-pool-pods{{ end }}'}
            - {name: PGKEEPER_TLS_NAMES, value: {{ include "pgkeeper.tlsNames" (list . "" "-read") | quote }}}
            {{- end }}
            {{- if .Values.tls.verifyNodes }}
            - {name: PGKEEPER_PEER_CA_FILE, value: /etc/pgkeeper/tls/ca.crt}
            {{- end }}
            {{- if .Values.pooler.enabled }}
            - {name: PGKEEPER_POOLS, value: {{ include "pgkeeper.pools" . | quote }}}
            - {name: PGKEEPER_POOL_PASSWORD_FILE, value: /etc/pgkeeper/pool/password}
            {{- end }}
            - name: PGKEEPER_SET
              value: |-
                {{- if $tls }}
                ssl=on
                ssl_cert_file=/etc/pgkeeper/tls/tls.crt
                ssl_key_file=/etc/pgkeeper/tls/tls.key
                {{- else if include "pgkeeper.isImageBefore010" . }}
                ssl=off
                {{- else }}
                ssl_cert_file=pgkeeper.server.pem
                {{- end }}
                {{- if .Values.backup.enabled }}
                archive_mode=on
                archive_command=pgbackrest archive-push %p
                {{- /* No client rule can shut this login out. A variable that is meant for the user's psql must not change it. */}}
                pg_keeper.backup_command=unset PGSERVICE; export PGPASSFILE=/tmp/pgkeeper/pgpass PGBACKREST_PG1_USER=pgkeeper; pgbackrest --type=%v backup
                pg_keeper.backup_creates_stanza=on
                {{- end }}
            {{- if not .Values.createCluster }}
            - {name: PGKEEPER_NO_CREATE, value: '1'}
            {{- else if .Values.restore.stanza }}
            - name: PGKEEPER_FROM_BACKUP
              value: pgbackrest --stanza={{ .Values.restore.stanza }} --pg1-path=%d {{ if .Values.restore.targetTime }}--type=time --target=%t {{ end }}restore
            {{- with .Values.restore.targetTime }}
            - {name: PGKEEPER_TARGET_TIME, value: {{ quote . }}}
            {{- end }}
            {{- else }}
            {{- if include "pgkeeper.hasSuperuserPassword" . }}
            - {name: POSTGRES_PASSWORD_FILE, value: /etc/pgkeeper/passwords/postgres-password}
            {{- end }}
            {{- with .Values.auth.database }}
            - {name: POSTGRES_DB, value: {{ quote . }}}
            {{- end }}
            {{- end }}
            {{- if $usesRepository }}
            - {name: PGBACKREST_CONFIG, value: /etc/pgkeeper/configuration/pgbackrest.conf}
            - {name: PGBACKREST_STANZA, value: {{ include "pgkeeper.stanza" . | quote }}}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if and $usesRepository .Values.backup.existingSecret }}
          envFrom: [{secretRef: {name: {{ quote .Values.backup.existingSecret }}}}]
          {{- end }}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: http, containerPort: 8008}
          # Ready means that the next pod may stop. Clients do not depend on it.
          readinessProbe:
            httpGet: {path: /in-service, port: http}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          # A restart also ends the server, so this limit of 180 s is well above worker_grace.
          livenessProbe:
            httpGet: {path: /liveness, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 18
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pgkeeper}
            - {name: tmp, mountPath: /tmp}
            - {name: hosts, mountPath: /etc/hosts, subPath: hosts}
            - {name: configuration, mountPath: /etc/pgkeeper/configuration}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/pgkeeper/tls}
            {{- end }}
            {{- if and $usesRepository .Values.backup.existingClaim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
            - {name: shared-memory, mountPath: /dev/shm}
            - {name: passwords, mountPath: /etc/pgkeeper/passwords}
            {{- if $token }}
            - {name: http-token, mountPath: /etc/pgkeeper/http}
            {{- end }}
            {{- if .Values.pooler.enabled }}
            - {name: pool-password, mountPath: /etc/pgkeeper/pool}
            {{- end }}
            {{- if .Values.initScripts }}
            - {name: init-scripts, mountPath: /docker-entrypoint-initdb.d}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: hosts, emptyDir: {}}
        - {name: shared-memory, emptyDir: {medium: Memory}}
        - {name: configuration, configMap: {name: {{ $name }}}}
        # 288 is the mode 0440.
        - {name: passwords, secret: {secretName: {{ include "pgkeeper.secret" . | quote }}, defaultMode: 288}}
        {{- /* A missing token must not keep a node from starting. */}}
        {{- if $token }}
        - name: http-token
          secret:
            secretName: {{ quote $token }}
            items: [{key: http-token, path: http-token}]
            defaultMode: 288
            optional: true
        {{- end }}
        {{- /* A pod of this revision may still start after an upgrade has removed the pools. */}}
        {{- if .Values.pooler.enabled }}
        {{- include "pgkeeper.poolPasswordVolume" (list . true) | nindent 8 }}
        {{- end }}
        {{- if $tls }}
        - {name: tls, secret: {secretName: {{ quote $tls }}, defaultMode: 288}}
        {{- end }}
        {{- if .Values.initScripts }}
        - {name: init-scripts, configMap: {name: {{ $name }}-init}}
        {{- end }}
        {{- if and $usesRepository .Values.backup.existingClaim }}
        - {name: backups, persistentVolumeClaim: {claimName: {{ quote .Values.backup.existingClaim }}}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
