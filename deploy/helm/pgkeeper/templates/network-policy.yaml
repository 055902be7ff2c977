{{- include "pgkeeper.normalize" . -}}
{{- if include "pgkeeper.hasNetworkPolicy" . }}
# Only the release's own pods reach the servers. Clients come through the proxies and the pools.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "pgkeeper.metadata" (list . "" "node") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "pgkeeper.selector" (list . "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ omit (include "pgkeeper.selector" (list . "node") | fromYaml) "app.kubernetes.io/component" | toJson }}
    {{- with .Values.networkPolicy.serversFrom }}
    - from: {{ toJson . }}
      ports: [{port: 5432}]
    {{- end }}
    - ports: [{port: 8008}]
      {{- with .Values.networkPolicy.httpFrom }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
