{{- include "pgkeeper.normalize" . -}}
{{- if .Values.pooler.enabled }}
{{- $name := include "pgkeeper.name" . }}
{{- $tls := .Values.tls.existingSecret }}
{{- $resources := include "pgkeeper.smallResources" (list . .Values.pooler.resources (dict "cpu" "50m" "memory" "96Mi") (dict "cpu" "1" "memory" "256Mi")) | fromJson }}
{{- /* The lookups of passwords need two more of HAProxy's connections. */}}
{{- $room := max 2 (sub .Values.proxy.maxConnections 2) }}
{{- if gt (int64 .Values.pooler.sessions) $room }}
{{- fail "pooler.sessions must be at least 2 below proxy.maxConnections. Raise proxy.maxConnections." }}
{{- end }}
{{- $sessions := .Values.pooler.sessions | default (min (include "pgkeeper.poolShare" . | int64) $room) | int64 | toString }}
{{- $variables := ternary (list) (list (dict "name" "POOL_SESSIONS" "value" $sessions)) (and (not .Values.pooler.sessions) (not (not .Values.pooler.plainDefaults))) }}
{{- if not .Values.auth.existingSecret }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (printf "%s-pool" $name) }}
# The master gives the role pgkeeper_pool this password, so it need not outlive the pools.
apiVersion: v1
kind: Secret
metadata:
  {{- include "pgkeeper.metadata" (list . "-pool" "pool") | nindent 2 }}
data:
  pool-password: {{ dig "data" "pool-password" (randAlphaNum 32 | b64enc) $kept }}
{{- end }}
{{- range $i := until (int .Values.pooler.replicas) }}
---
# The address at which the workers pause one pool.
apiVersion: v1
kind: Service
metadata:
  {{- include "pgkeeper.metadata" (list $ (printf "-pool-%d" $i) "pool") | nindent 2 }}
spec:
  # A pool that is not ready may still have clients.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-pool-{{ $i }}
    app.kubernetes.io/component: pool
  ports:
    - {name: pool, port: 6432}
{{- end }}
---
# A StatefulSet never has two pods behind one address, so PAUSE and RESUME reach the same pool.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "pgkeeper.metadata" (list . "-pool" "pool") | nindent 2 }}
spec:
  replicas: {{ .Values.pooler.replicas }}
  serviceName: {{ $name }}-pool
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "pgkeeper.selector" (list . "pool") | nindent 6 }}
  template:
    metadata:
      {{- include "pgkeeper.podMetadata" (list . "pool" (dict "checksum/configuration" (include "pgkeeper.haproxy" . | sha256sum) "kubectl.kubernetes.io/default-container" "pgbouncer")) | nindent 6 }}
    spec:
      {{- include "pgkeeper.pod" (list . "pool") | nindent 6 }}
      {{- include "pgkeeper.affinity" (list . "pool" "preferred") | nindent 6 }}
      enableServiceLinks: true
      containers:
        - name: pgbouncer
          image: {{ .Values.pooler.image | default (include "pgkeeper.image" .) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{ toJson .Values.securityContext }}
          args:
            - pgkeeper
            - run-pool
            - --target=127.0.0.1:5000
            - --password-file=/etc/pgkeeper/pool/password
            {{- if $tls }}
            - --tls-cert=/etc/pgkeeper/tls/tls.crt
            - --tls-key=/etc/pgkeeper/tls/tls.key
            {{- end }}
            {{- if or .Values.tls.required (and $tls (regexMatch `(?m)^\s*(hostssl\s|hostnossl\s.*\sreject)` (join "\n" .Values.hba))) }}
            - --require-tls
            {{- end }}
            {{- if .Values.tls.verifyNodes }}
            - --server-ca-file=/etc/pgkeeper/tls/ca.crt
            {{- end }}
            {{- range $setting, $value := .Values.pooler.settings }}
            - {{ printf "--set=%s=%s" $setting $value | replace "$" "$$" | quote }}
            {{- end }}
          env: {{ append $variables (dict "name" "POOL_TLS_NAMES" "value" (include "pgkeeper.tlsNames" (list . "-pool"))) | toJson }}
          terminationMessagePolicy: FallbackToLogsOnError
          ports:
            - {name: pool, containerPort: 6432}
          # This says nothing about the master, because clients must be able to wait here for the next one.
          # The file exists while the pool is closed, because it does not reach a master that another pool reaches.
          # It also exists until the pool has first served, so an update keeps the older pools while the master lacks the module.
          readinessProbe:
            exec:
              command: [bash, -c, 'test ! -e /tmp/pgkeeper-pool-6432.closed && : </dev/tcp/127.0.0.1/6432']
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            preStop:
              exec: {command: [sleep, '5']}
          resources: {{ toJson $resources }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: pool-password, mountPath: /etc/pgkeeper/pool}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/pgkeeper/tls}
            {{- end }}
        {{- /* It outlasts PgBouncer, which lets open transactions end for 5 s more. */}}
        {{- include "pgkeeper.haproxyContainer" (list . .Values.pooler.image $resources 10) | nindent 8 }}
          env: {{ toJson $variables }}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory}}
        - {name: configuration, configMap: {name: {{ $name }}-proxy}}
        {{- include "pgkeeper.poolPasswordVolume" (list . false) | nindent 8 }}
        {{- if $tls }}
        - {name: tls, secret: {secretName: {{ quote $tls }}, defaultMode: 288}}
        {{- end }}
{{- end }}
