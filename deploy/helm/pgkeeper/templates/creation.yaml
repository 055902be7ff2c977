{{- include "pgkeeper.normalize" . -}}
{{- /*
Nodes create an empty cluster only while this Job asks for one, and it ends as soon as a server runs. So Kubernetes
remembers the creation, and no pod needs a right on the API server. An upgrade has the Job only for a new startEmpty,
or if the last one has not ended.
*/}}
{{- $name := include "pgkeeper.name" . }}
{{- $before := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "metadata" "annotations" "pgkeeper/start-empty" "" }}
{{- $isNew := and .Values.startEmpty (ne .Values.startEmpty $before) }}
{{- $asks := or .Release.IsInstall $isNew }}
{{- range lookup "batch/v1" "Job" .Release.Namespace "" | dig "items" list }}
{{- if and (eq (dig "metadata" "annotations" "pgkeeper/creates" "" .) $name) (not (dig "status" "succeeded" 0 .)) }}{{ $asks = true }}{{ end }}
{{- end }}
{{- define "pgkeeper.creationPod" -}}
metadata:
  {{- include "pgkeeper.podMetadata" (list . "hook" dict) | nindent 2 }}
spec:
  {{- include "pgkeeper.pod" (list . "node") | nindent 2 }}
  {{- with .Values.nodeAffinity }}
  affinity: {nodeAffinity: {{ toJson . }}}
  {{- end }}
  restartPolicy: OnFailure
  containers:
    - name: create
      {{- include "pgkeeper.container" . | nindent 6 }}
      {{- include "pgkeeper.script" (list . "ask-for-cluster.sh") | nindent 6 }}
      env:
        {{- include "pgkeeper.login" . | nindent 8 }}
      resources: {{ include "pgkeeper.smallResources" (list . .Values.hook.resources (dict "cpu" "10m" "memory" "64Mi") (dict "cpu" "500m" "memory" "256Mi")) }}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
  volumes:
    - {name: tmp, emptyDir: {}}
{{- end }}
{{- if and $asks .Values.createCluster (not .Values.restore.stanza) }}
{{- $pod := include "pgkeeper.creationPod" . }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* The pod of a Job cannot change. */}}
  {{- include "pgkeeper.metadata" (list . (print $pod .Values.startEmpty | sha256sum | trunc 8 | print "-create-") "hook") | nindent 2 }}
  annotations:
    pgkeeper/creates: {{ quote $name }}
spec:
  template:
    {{- $pod | nindent 4 }}
{{- end }}
