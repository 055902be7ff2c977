{{- include "pgkeeper.normalize" . -}}
{{- range $suffix, $component := dict "" "node" "-proxy" "proxy" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "pgkeeper.metadata" (list $ $suffix $component) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "pgkeeper.selector" (list $ $component) | nindent 6 }}
{{- end }}
