{{/* Takes a port. HAProxy does not start with an IPv6 address on a kernel without IPv6. */}}
{{- define "pgkeeper.bind" -}}
bind :{{ . }}
.if !defined(NO_IPV6)
    bind [::]:{{ . }} v6only
.endif
{{- end -}}

{{- define "pgkeeper.haproxy" -}}
{{- $addresses := dict -}}
{{- range splitList "," (include "pgkeeper.peers" .) }}
{{- $variable := printf "%s_SERVICE_HOST" (upper . | replace "-" "_") }}
{{- $_ := set $addresses . (printf "\"${%s}\"" $variable) }}
.if !defined({{ $variable }})
    .alert "The kubelet does not know the Service {{ . }} yet. The next start of this container tries again."
.endif
{{- end }}

# The kubelet puts the addresses of the nodes' Services into variables, so HAProxy needs no DNS.
global
    # More than the ports take together, so that clients cannot keep the judge from answering.
    maxconn {{ mul 2 .Values.proxy.maxConnections | add 100 }}
    nbthread 2
    # HAProxy takes every server for up until its first check, so run the first checks at once.
    max-spread-checks 1ms

{{ include "pgkeeper.haproxyRules" (dict "Values" .Values "addresses" $addresses) }}

frontend probe
    mode http
    maxconn 50
    {{ include "pgkeeper.bind" 8404 }}
    monitor-uri /
{{- end -}}

{{/* Takes a list of the context, the image, the resources, and the seconds for which it serves on after a stop. */}}
{{- define "pgkeeper.haproxyContainer" -}}
{{- $values := (first .).Values -}}
- name: haproxy
  image: {{ index . 1 | default (include "pgkeeper.image" (first .)) | quote }}
  imagePullPolicy: {{ $values.image.pullPolicy }}
  securityContext: {{ toJson $values.securityContext }}
  command:
    - sh
    - -c
    - test -e /proc/net/if_inet6 || export NO_IPV6=1; exec haproxy -W -db -f /etc/pgkeeper/proxy/haproxy.cfg
  ports:
    - {name: write, containerPort: 5000}
    - {name: read, containerPort: 5001}
    - {name: probe, containerPort: 8404}
  readinessProbe:
    httpGet: {path: /, port: probe}
    # The first checks of all nodes have ended by then.
    initialDelaySeconds: 2
    periodSeconds: 2
    timeoutSeconds: 3
  livenessProbe:
    httpGet: {path: /, port: probe}
    timeoutSeconds: 5
  lifecycle:
    # New connections arrive until every host has taken this pod out of the Services.
    preStop:
      exec: {command: [sleep, '{{ last . }}']}
  resources: {{ index . 2 | toJson }}
  volumeMounts:
    - {name: configuration, mountPath: /etc/pgkeeper/proxy}
{{- end -}}
