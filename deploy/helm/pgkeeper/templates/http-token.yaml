{{- include "pgkeeper.normalize" . -}}
{{- if and (include "pgkeeper.tokenSecret" .) (not .Values.metrics.existingSecret) }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace (include "pgkeeper.tokenSecret" .) }}
# The token for the dashboard and the metrics. The nodes follow a change, so it need not outlive the release.
apiVersion: v1
kind: Secret
metadata:
  {{- include "pgkeeper.metadata" (list . "-http" "node") | nindent 2 }}
data:
  http-token: {{ dig "data" "http-token" (randAlphaNum 48 | b64enc) $kept }}
{{- end }}
