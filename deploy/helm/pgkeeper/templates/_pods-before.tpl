{{- define "pgkeeper.isForced" -}}
{{- if has (toString .Values.force) (list "true" (toString .Release.Revision)) }}true{{ end -}}
{{- end -}}

{{/*
The nodes' pods before an upgrade, as JSON. `helm template` sees none.

`stopped` names the nodes that do not run. `replacesAll` says that no pod is ready. Kubernetes would then replace only
the last pod and wait for it forever, because no node is ready alone. before-change.sh decides whether all may go.
*/}}
{{- define "pgkeeper.podsBefore" -}}
{{- $name := include "pgkeeper.name" . }}
{{- $stopped := list }}
{{- $replacesAll := false }}
{{- if and .Release.IsUpgrade (lookup "v1" "Service" .Release.Namespace (printf "%s-0" $name)) }}
  {{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $replacesAll = eq (dig "spec" "persistentVolumeClaimRetentionPolicy" "whenDeleted" "Retain" $set) "Retain" }}
  {{- range $i := until (dig "spec" "replicas" 0 $set | max .Values.replicas | int) }}
    {{- $node := printf "%s-%d" $name $i }}
    {{- $runs := false }}
    {{- range lookup "v1" "Pod" $.Release.Namespace $node | dig "status" "containerStatuses" list }}
      {{- if and (eq .name "postgres") .state.running }}
        {{- /* A first node that fails to create the cluster runs between its failures. */}}
        {{- $runs = or $i (not (dig "lastState" "terminated" "exitCode" 0 .)) }}
        {{- /* `force` passes every check, so it must never stop several nodes. */}}
        {{- if or .ready (include "pgkeeper.isForced" $) }}{{ $replacesAll = false }}{{ end }}
      {{- end }}
    {{- end }}
    {{- if not $runs }}{{ $stopped = append $stopped $node }}{{ end }}
  {{- end }}
{{- end }}
{{- dict "stopped" $stopped "replacesAll" $replacesAll | toJson }}
{{- end -}}
