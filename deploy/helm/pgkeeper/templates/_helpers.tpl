{{/* The limit of 45 leaves room for the suffixes, and for the hash in a StatefulSet's labels. */}}
{{- define "pgkeeper.name" -}}
{{- $joined := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name) -}}
{{- $name := .Values.fullnameOverride | default $joined -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,44}$" $name) -}}
{{- fail (printf "The name %s must begin with a letter, and have at most 45 letters, digits and hyphens. Choose another release name, or set fullnameOverride." $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Takes a list of the context and a component. */}}
{{- define "pgkeeper.selector" -}}
app.kubernetes.io/name: {{ (first .).Chart.Name }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* Takes a list of the context, a suffix of the name, and a component. */}}
{{- define "pgkeeper.metadata" -}}
{{- $root := first . -}}
name: {{ include "pgkeeper.name" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "pgkeeper.selector" (list $root (last .)) | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end -}}

{{- define "pgkeeper.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{- define "pgkeeper.secret" -}}
{{ .Values.auth.existingSecret | default (include "pgkeeper.name" .) }}
{{- end -}}

{{/* Empty if the master makes the token. With auth.existingSecret, each rendering should be the same, so only a PodMonitor gets a random one. */}}
{{- define "pgkeeper.tokenSecret" -}}
{{- $isMade := or (not .Values.auth.existingSecret) .Values.metrics.podMonitor.enabled -}}
{{ .Values.metrics.existingSecret | default (ternary (printf "%s-http" (include "pgkeeper.name" .)) "" (not (not $isMade))) }}
{{- end -}}

{{/* The Secret of a restored release has no password for postgres, and a generated Secret cannot change. */}}
{{- define "pgkeeper.hasSuperuserPassword" -}}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (include "pgkeeper.secret" .) -}}
{{- if or (not $secret) (dig "data" "postgres-password" "" $secret) }}true{{ end -}}
{{- end -}}

{{- define "pgkeeper.stanza" -}}
{{ .Values.backup.stanza | default (include "pgkeeper.name" .) }}
{{- end -}}

{{/* A node, its pod and its Service have the same name. */}}
{{- define "pgkeeper.peers" -}}
{{- range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ include "pgkeeper.name" $ }}-{{ $i }}{{ end -}}
{{- end -}}

{{/* A pool's pod and its Service have the same name. */}}
{{- define "pgkeeper.pools" -}}
{{- range $i := until (int .Values.pooler.replicas) }}{{ if $i }},{{ end }}{{ include "pgkeeper.name" $ }}-pool-{{ $i }}{{ end -}}
{{- end -}}

{{/* Takes a list of the context and whether the Secret may be missing. 288 is the mode 0440. */}}
{{- define "pgkeeper.poolPasswordVolume" -}}
- name: pool-password
  secret:
    secretName: {{ (first .).Values.auth.existingSecret | default (printf "%s-pool" (include "pgkeeper.name" (first .))) | quote }}
    items: [{key: pool-password, path: password}]
    defaultMode: 288
    optional: {{ last . }}
{{- end -}}

{{/* An image before 0.10.0 makes no certificate, and knows no value `access`. */}}
{{- define "pgkeeper.isImageBefore010" -}}
{{- if regexMatch "^v?0\\.9(\\.[0-9]+)?($|[-_@])" (.Values.image.tag | default "") }}true{{ end -}}
{{- end -}}

{{/* Takes a list of the context and suffixes of Services. Gives the names for a generated certificate. */}}
{{- define "pgkeeper.tlsNames" -}}
{{- $root := first . -}}
{{- $names := list -}}
{{- range $suffix := rest . -}}
{{- $service := print (include "pgkeeper.name" $root) $suffix -}}
{{- $names = append $names $service -}}
{{- range list "" ".svc" ".svc.cluster.local" }}{{ $names = append $names (print $service "." $root.Release.Namespace .) }}{{ end -}}
{{- end -}}
{{- concat $names ($root.Values.tls.names | default list) | join "," -}}
{{- end -}}

{{/* An upgrade adds no policy by itself, because that could cut off clients. */}}
{{- define "pgkeeper.hasNetworkPolicy" -}}
{{- $exists := lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace (include "pgkeeper.name" .) -}}
{{- $isRestricted := ternary (eq (toString .Values.access) "restricted") (or $exists (and .Release.IsInstall .Values.createCluster)) (not (empty .Values.access)) -}}
{{- if and $isRestricted (ne (toString .Values.networkPolicy.enabled) "false") }}true{{ end -}}
{{- end -}}

{{- define "pgkeeper.restoreProblem" -}}
{{- if and .Values.restore.stanza (not .Values.createCluster) -}}
createCluster=false forbids the restore of restore.stanza. To restore, set createCluster=true. If the restore is done, remove the values of restore.
{{- end -}}
{{- end -}}

{{/* Takes a list of the context and a component. A hook runs before Helm creates the account, so it gets another. */}}
{{- define "pgkeeper.serviceAccount" -}}
{{- $account := (first .).Values.serviceAccount -}}
{{- if $account.create -}}
{{ $account.name | default (include "pgkeeper.name" (first .)) }}{{ if eq (last .) "hook" }}-hook{{ end }}
{{- else -}}
{{ $account.name | default "" }}
{{- end -}}
{{- end -}}

{{/* Takes a list of the context, a component, and the chart's annotations. The values override all but the selector. */}}
{{- define "pgkeeper.podMetadata" -}}
{{- $values := (first .).Values -}}
{{- $more := ternary $values.hook dict (eq (index . 1) "hook") -}}
labels:
  {{- include "pgkeeper.selector" (initial .) | fromYaml | mergeOverwrite dict $values.podLabels ($more.podLabels | default dict) | toYaml | nindent 2 }}
annotations:
  {{- mergeOverwrite (last .) $values.podAnnotations ($more.podAnnotations | default dict) | toYaml | nindent 2 }}
{{- end -}}

{{/*
Takes a list of the context, the given resources, and default requests and limits. A default limit applies only if the
nodes have one of its kind. A ResourceQuota may then demand it of every container.
*/}}
{{- define "pgkeeper.smallResources" -}}
{{- $limits := dict -}}
{{- range $kind, $limit := last . }}
{{- if get ((first $).Values.resources.limits | default dict) $kind }}{{ $_ := set $limits $kind $limit }}{{ end }}
{{- end -}}
{{- index . 1 | default (dict "requests" (index . 2) "limits" $limits) | toJson -}}
{{- end -}}

{{/* Takes a list of the context and a component. No pod uses the API server. */}}
{{- define "pgkeeper.pod" -}}
{{- with include "pgkeeper.serviceAccount" . -}}
serviceAccountName: {{ quote . }}
{{ end -}}
{{- with first . -}}
automountServiceAccountToken: false
{{- $context := .Values.podSecurityContext }}
{{- if .Values.openShift }}{{ $context = omit ($context | default dict) "runAsUser" "runAsGroup" "fsGroup" }}{{ end }}
securityContext: {{ toJson $context }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "pgkeeper.container" -}}
image: {{ include "pgkeeper.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
{{- end -}}

{{/* Takes a list of the context and files of scripts/. The script is part of the pod, so it changes only with it. */}}
{{- define "pgkeeper.script" -}}
args:
  - bash
  - -c
  - |
    {{- range rest . }}
    {{- (first $).Files.Get (printf "scripts/%s" .) | trim | nindent 4 }}
    {{- end }}
{{- end -}}

{{/* Lets psql and pgkeeper log in on the first three nodes, which every cluster has. A hook may run before the Secret exists. */}}
{{- define "pgkeeper.login" -}}
{{- $name := include "pgkeeper.name" . -}}
- {name: PGHOST, value: '{{ $name }}-0,{{ $name }}-1,{{ $name }}-2'}
- {name: PGUSER, value: pgkeeper}
- {name: PGDATABASE, value: postgres}
- {name: PGCONNECT_TIMEOUT, value: '3'}
- name: PGPASSWORD
  valueFrom:
    secretKeyRef: {name: {{ include "pgkeeper.secret" . | quote }}, key: pgkeeper-password, optional: true}
{{- end -}}

{{/* Takes a list of the context, a component, and `preferred` or `required`. */}}
{{- define "pgkeeper.affinity" -}}
{{- $labels := include "pgkeeper.selector" (initial .) | fromYaml -}}
{{- $host := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $labels) -}}
{{- $zone := dict "topologyKey" "topology.kubernetes.io/zone" "labelSelector" (dict "matchLabels" $labels) -}}
affinity:
  {{- with (first .).Values.nodeAffinity }}
  nodeAffinity: {{ toJson . }}
  {{- end }}
  podAntiAffinity:
    {{- if eq (last .) "required" }}
    requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $host }}]
    {{- end }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 100, podAffinityTerm: {{ toJson $host }}}
      - {weight: 50, podAffinityTerm: {{ toJson $zone }}}
{{- end -}}

{{- define "pgkeeper.usesRepository" -}}
{{- if or .Values.backup.enabled .Values.restore.stanza }}true{{ end -}}
{{- end -}}
