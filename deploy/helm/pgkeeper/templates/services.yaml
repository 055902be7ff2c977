{{- include "pgkeeper.normalize" . -}}
{{- $name := include "pgkeeper.name" . }}
{{- $ports := dict "" "write" "-read" "read" }}
{{- if .Values.pooler.enabled }}{{ $_ := set $ports "-pool" "pool" }}{{ end }}
{{- range $suffix, $port := $ports }}
{{- $component := ternary "pool" "proxy" (eq $port "pool") }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "pgkeeper.metadata" (list $ $suffix $component) | nindent 2 }}
  annotations: {{ toJson $.Values.service.annotations }}
spec:
  type: {{ $.Values.service.type }}
  {{- with $.Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- with $.Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "pgkeeper.selector" (list $ $component) | nindent 4 }}
  ports:
    - {name: postgresql, port: {{ $.Values.service.port }}, targetPort: {{ $port }}}
{{- end }}
---
# For the dashboard and the metrics. It also leads to nodes that are out of service.
apiVersion: v1
kind: Service
metadata:
  {{- include "pgkeeper.metadata" (list . "-nodes" "node") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "pgkeeper.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: http, port: 8008}
{{- range $i := until (int .Values.replicas) }}
---
# The address of one node. It stays the same when the pod is replaced.
apiVersion: v1
kind: Service
metadata:
  {{- include "pgkeeper.metadata" (list $ (printf "-%d" $i) "node") | nindent 2 }}
spec:
  # A node becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $i }}
  ports:
    - {name: postgresql, port: 5432}
    - {name: http, port: 8008}
{{- end }}
{{- range $component := list "proxy" (ternary "pool" "" (.Values.pooler.enabled | default false)) | compact }}
---
# Tells the nodes from which addresses they must refuse the role pgkeeper.
apiVersion: v1
kind: Service
metadata:
  {{- include "pgkeeper.metadata" (list $ (printf "-%s-pods" $component) $component) | nindent 2 }}
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    {{- include "pgkeeper.selector" (list $ $component) | nindent 4 }}
{{- end }}
