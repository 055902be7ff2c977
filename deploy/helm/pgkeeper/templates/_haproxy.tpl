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
{{- $nodes := keys $addresses | sortAlpha }}

# The kubelet puts the addresses of the nodes' Services into variables, so HAProxy needs no DNS.
global
    maxconn {{ int .Values.proxy.maxConnections }}
    nbthread 2
    # HAProxy takes every server for up until its first check, so run the first checks at once.
    max-spread-checks 1ms

defaults
    mode tcp
    # A connection that finds no server is tried again every 100 ms, for 30 s.
    timeout connect 100ms
    retries 300
    option redispatch 1
    option abortonclose
    timeout check 1s
    # Idle sessions and long queries are not cut. TCP ends the sessions on a host that is silent.
    timeout client 24d
    timeout server 24d
    timeout client-fin 30s
    option clitcpka
    option srvtcpka
    srvtcpka-idle 5s
    srvtcpka-intvl 1s
    srvtcpka-cnt 60
    default-server rise 1 fall 1

backend primary
    option httpchk HEAD /primary
    {{- range $nodes }}
    server {{ . }} {{ get $addresses . }}:8008 check inter 100ms
    {{- end }}

# Judges one node on each port: 200 for the master, 503 if another node is master, and 404 while none is.
# So sessions outlast a restart of the master's worker, and end as soon as a silent master has a successor.
frontend judge
    mode http
    bind 127.0.0.1:6000-{{ add 5999 (len $nodes) }}
    http-request return status 404 unless { nbsrv(primary) eq 1 }
    {{- range $i, $node := $nodes }}
    http-request return status 200 if { dst_port {{ add 6000 $i }} } { srv_is_up(primary/{{ $node }}) }
    {{- end }}
    http-request return status 503

listen write
    {{ include "pgkeeper.bind" 5000 }}
    option httpchk HEAD /
    http-check disable-on-404
    {{- range $i, $node := $nodes }}
    server {{ $node }} {{ get $addresses $node }}:5432 tcp-ut 15s check addr 127.0.0.1 port {{ add 6000 $i }} inter 50ms on-marked-down shutdown-sessions
    {{- end }}
    # With no server up, HAProxy would close new connections. Nothing listens here, so they are retried.
    server wait 127.0.0.1:1 backup
    use-server wait if { nbsrv(write) gt 1 }

listen read
    {{ include "pgkeeper.bind" 5001 }}
    balance leastconn
    option httpchk HEAD /replica
    {{- range $nodes }}
    server {{ . }} {{ get $addresses . }}:5432 tcp-ut 15s check port 8008 inter 500ms
    {{- end }}
    # With no standby left, the master serves the reads.
    {{- range $nodes }}
    server {{ . }}-as-master {{ get $addresses . }}:5432 tcp-ut 15s track primary/{{ . }} backup
    {{- end }}
    server wait 127.0.0.1:1 backup

frontend probe
    mode http
    {{ include "pgkeeper.bind" 8404 }}
    monitor-uri /
{{- end -}}
