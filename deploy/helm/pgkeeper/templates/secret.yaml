{{- include "pgkeeper.normalize" . -}}
{{- if not .Values.auth.existingSecret }}
{{- $name := include "pgkeeper.name" . }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace $name }}
{{- if not $kept }}
{{- range $i := until (int .Values.replicas) }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $i) }}
{{- fail (printf "The volume data-%s-%d exists, but the Secret %s with its passwords does not. Set auth.existingSecret to a Secret with those passwords. For a new, empty cluster, delete the volumes." $name $i $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- /* Only an upgrade removes voters. */}}
{{- $before := dig "metadata" "annotations" "pgkeeper/replicas" "0" $kept | int }}
{{- if and .Release.IsInstall (gt $before (int .Values.replicas)) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) }}
{{- fail (printf "The kept volumes belong to a cluster of %d nodes. Install it with replicas=%d, and then lower that with helm upgrade." $before $before) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "pgkeeper.metadata" (list . "" "node") | nindent 2 }}
  annotations:
    # The volumes outlive `helm uninstall`, so their passwords must too.
    helm.sh/resource-policy: keep
    pgkeeper/replicas: {{ quote .Values.replicas }}
# `helm template` cannot look up the passwords. It must fail to apply new ones, because this is their only copy.
immutable: true
data:
  {{- if $kept }}
  {{- toYaml $kept.data | nindent 2 }}
  {{- else }}
  pgkeeper-password: {{ randAlphaNum 32 | b64enc }}
  {{- /* After a restore, postgres has the password of the backup. */}}
  {{- if not .Values.restore.stanza }}
  postgres-password: {{ randAlphaNum 32 | b64enc }}
  {{- end }}
  {{- end }}
{{- end }}
