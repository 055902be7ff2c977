{{- include "pgkeeper.normalize" . -}}
{{- /* Kubernetes refuses new claims in a StatefulSet, but Helm has applied the other objects by then. */ -}}
{{- $name := include "pgkeeper.name" . }}
{{- $size := .Values.persistence.size }}
{{- $bytes := include "pgkeeper.bytes" $size | int64 }}
{{- if lt $bytes 1000000 }}
{{- fail (printf "persistence.size is %d bytes. Give a size with its unit, such as 10Gi." $bytes) }}
{{- end }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range dig "spec" "volumeClaimTemplates" list $set }}
{{- if eq .metadata.name "data" }}
{{- $kubectl := printf "kubectl -n %s" $.Release.Namespace }}
{{- $orphan := printf "  %s delete statefulset %s --cascade=orphan" $kubectl $name }}
{{- $present := .spec.resources.requests.storage }}
{{- $presentBytes := include "pgkeeper.bytes" $present | int64 }}
{{- $class := .spec.storageClassName | default "" }}
{{- if or (lt $bytes $presentBytes) (ne $class ($.Values.persistence.storageClass | default "")) }}
{{- fail (printf "A volume cannot shrink or change its class. Keep persistence.size=%s and persistence.storageClass=%q. To use the new values only for claims that are made from now on, run this and upgrade again. The pods keep running.\n%s" $present $class $orphan) }}
{{- else if gt $bytes $presentBytes }}
{{- $claims := list }}
{{- range until 9 }}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}{{ $claims = append $claims .metadata.name }}{{ end }}
{{- end }}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $size))) | toJson }}
{{- fail (printf "Helm cannot resize the volumes from %s to the persistence.size of %s. Run these commands, and upgrade again. The pods keep running.\n  %s patch pvc %s -p '%s'\n%s" $present $size $kubectl (join " " $claims) $patch $orphan) }}
{{- end }}
{{- end }}
{{- end }}
