{{- include "pgkeeper.normalize" . -}}
{{- $name := include "pgkeeper.name" . }}
{{- $before := include "pgkeeper.podsBefore" . | fromJson }}
{{- range $action := list "upgrade" "rollback" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "pgkeeper.metadata" (list $ (printf "-pre-%s" $action) "hook") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-{{ $action }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ $.Values.hook.deadlineSeconds | default 280 | int }}
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      {{- include "pgkeeper.podMetadata" (list $ "hook" dict) | nindent 6 }}
    spec:
      {{- include "pgkeeper.pod" (list $ "hook") | nindent 6 }}
      {{- with $.Values.nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      restartPolicy: Never
      enableServiceLinks: true
      containers:
        - name: check
          {{- include "pgkeeper.container" $ | nindent 10 }}
          {{- include "pgkeeper.script" (list $ "read-password.sh" "before-change.sh") | nindent 10 }}
          env:
            - {name: ACTION, value: {{ $action }}}
            - {name: NAME, value: {{ quote $name }}}
            - {name: REPLICAS, value: {{ quote $.Values.replicas }}}
            - {name: REVISION, value: {{ quote $.Release.Revision }}}
            {{- /* A rollback runs the hook of an old revision, whose `force` and whose view of the pods are outdated. */}}
            {{- $isUpgrade := eq $action "upgrade" }}
            - {name: FORCE, value: {{ and $isUpgrade (eq (include "pgkeeper.isForced" $) "true") | quote }}}
            - {name: REPLACES_ALL, value: {{ and $isUpgrade $before.replacesAll | quote }}}
            - {name: STOPPED, value: {{ ternary $before.stopped list $isUpgrade | join " " | quote }}}
            - {name: TAKES_BACKUPS, value: {{ and $isUpgrade $.Values.backup.enabled | default false | quote }}}
            - {name: RESTORE_PROBLEM, value: {{ include "pgkeeper.restoreProblem" $ | quote }}}
            {{- include "pgkeeper.login" $ | nindent 12 }}
          resources: {{ include "pgkeeper.smallResources" (list $ $.Values.hook.resources (dict "cpu" "10m" "memory" "64Mi") (dict "cpu" "500m" "memory" "256Mi")) }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if $.Values.tls.existingSecret }}
            - {name: authority, mountPath: /etc/pgkeeper/tls}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- with $.Values.tls.existingSecret }}
        - {name: authority, secret: {secretName: {{ quote . }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
{{- end }}
{{- if $before.replacesAll }}
---
# Helm deletes what has the name of a hook. So once the check has passed, this removes the StatefulSet with its pods,
# and the upgrade creates it again. The claims stay, and no pod needs a right on the API server.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "pgkeeper.metadata" (list . "" "hook") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: '1'
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
spec:
  replicas: 0
  serviceName: {{ $name }}-nodes
  selector:
    matchLabels:
      {{- include "pgkeeper.selector" (list . "hook") | nindent 6 }}
  template:
    metadata:
      {{- include "pgkeeper.podMetadata" (list . "hook" dict) | nindent 6 }}
    spec:
      {{- include "pgkeeper.pod" (list . "hook") | nindent 6 }}
      containers:
        - name: unused
          {{- include "pgkeeper.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
{{- end }}
