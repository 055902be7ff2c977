{{- include "pgkeeper.normalize" . -}}
{{- if .Values.serviceAccount.create }}
{{- range $component := list "node" "hook" }}
{{- $metadata := include "pgkeeper.metadata" (list $ "" $component) | fromYaml }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "pgkeeper.serviceAccount" (list $ $component) | set $metadata "name" | toYaml | nindent 2 }}
  {{- if eq $component "hook" }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-weight: '-1'
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- else }}
  annotations: {{ $.Values.serviceAccount.annotations | default dict | toJson }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
