{{/* Generated from src/proxy by `node scripts/proxy-files.mjs`. */}}

{{/* The sessions of each pool. As on hosts, the superusers, the workers and the write port keep their connections. */}}
{{- define "pgkeeper.poolShare" -}}
{{- $connections := merge (dict) (.Values.settings | default dict) (dict "max_connections" 100 "superuser_reserved_connections" 3) -}}
{{- $available := sub $connections.max_connections (add $connections.superuser_reserved_connections $connections.reserved_connections (mul 4 .Values.replicas) 2) -}}
{{- max 2 (sub (div (mul 9 $available) (mul 10 .Values.pooler.replicas)) 1) -}}
{{- end -}}

{{/* Takes a dictionary with Values, and with the addresses of the nodes by their names. */}}
{{- define "pgkeeper.haproxyRules" -}}
{{- $addresses := .addresses -}}
{{- $nodes := keys $addresses | sortAlpha -}}
defaults
    mode tcp
    maxconn {{ int .Values.proxy.maxConnections }}

    # A connection that finds no server is tried again every 100 ms, for 30 s.
    # The pause between two attempts is `timeout connect`, but at most 1 s. That timeout must be at least two round trips to a node.
    timeout connect 100ms
    retries 300
    option redispatch 1
    option abortonclose
    timeout check 1s

    # Idle sessions and long queries are not cut: 24 days is about the most that HAProxy allows.
    timeout client 24d
    timeout server 24d
    timeout client-fin 30s

    # The clients on a lost host must not keep their locks.
    option clitcpka
    clitcpka-idle 5s
    clitcpka-intvl 3s
    clitcpka-cnt 5

    # TCP ends the sessions on a host that has been silent for `tcp-ut`, which must be T or more.
    # That option is on each server line, because HAProxy 2.6 ignores it here.
    option srvtcpka
    srvtcpka-idle 5s
    srvtcpka-intvl 1s
    srvtcpka-cnt 60
    default-server rise 1 fall 1

# With the list and the parameters after it, pgkeeper warns of a node that this file lacks, or that this proxy does not reach.
# permit=1 tells the workers that this proxy finds a master without its worker.
# A worker holds a check for up to `wait` ms, until its answer differs from the one that HAProxy has.
# At a start every server is up without an answer, so /primary is held only once a master has answered.
backend primary
    option httpchk
    http-check send meth HEAD uri-lf /primary?proxy=chart&nodes={{ join ":5432," $nodes }}:5432&alive=%[srv_is_up(alive/{{ join ")],%[srv_is_up(alive/" $nodes }})]&host=%H&pid=%pid&permit=1&wait=%[var(proc.wait)]
    http-check send-state
    http-check expect status 200
    http-check set-var(proc.wait) int(600)
    http-check set-var(proc.master) srv_name
{{- range $i, $_ := $nodes }}
    server {{ . }} {{ get $addresses . }}:8008 check inter 100ms
{{- end }}

# Each worker's last answer counts until its next one. Only a "no" has the header.
{{- range $i, $_ := $nodes }}
backend stepped-down-{{ . }}
    no log
    timeout check 10s
    # A held check on a silent or rebooted host must not hide the next answer.
    srvtcpka-idle 1s
    srvtcpka-cnt 1
    option httpchk
    http-check send meth HEAD uri-lf /stepped-down?permit=1&wait=5000&seen=%[var(proc.stays{{ add1 $i }})]
    http-check expect status 200-599
    http-check set-var(proc.stays{{ add1 $i }}) res.fhdr_cnt(pgkeeper-stays)
    server {{ . }} {{ get $addresses . }}:8008 check inter 100ms

{{- end }}
# Up while the judge wants to keep the last master, and that server answers. So no client is sent to a frozen one.
# It takes three checks, so that the worker has been asked again by then.
backend kept
    no log
    timeout check 3s
    option tcp-check
    tcp-check connect addr abns@pgkeeper-judge
    tcp-check send-lf "HEAD /kept?%[srv_name] HTTP/1.0\r\nmasters: %[nbsrv(verdict)]\r\n\r\n"
    tcp-check expect rstring "^HTTP/1.. 200" on-error "not needed"
    tcp-check connect default linger
    tcp-check send-binary 0000000804d21630
    tcp-check expect rstring ^[GNE]
{{- range $i, $_ := $nodes }}
    server {{ . }} {{ get $addresses . }}:5432 check inter 500ms fastinter 100ms downinter 100ms rise 3
{{- end }}
    # Usually no node is up here, and HAProxy would raise an alert for that.
    server wait 127.0.0.1:1 backup

backend replica
    option httpchk HEAD /replica?wait=600
    http-check send-state
    http-check expect status 200
{{- range $i, $_ := $nodes }}
    server {{ . }} {{ get $addresses . }}:8008 check inter 100ms
{{- end }}

# Up while a standby has lost its master. The sessions on it then end, because they would read old rows.
backend cut-off
    no log
    timeout check 10s
    srvtcpka-idle 1s
    srvtcpka-cnt 1
    option httpchk HEAD /cut-off?wait=5000
    http-check send-state
    http-check expect status 200
{{- range $i, $_ := $nodes }}
    server {{ . }} {{ get $addresses . }}:8008 check inter 1s
{{- end }}
    server wait 127.0.0.1:1 backup

# Asks the server itself whether it offers GSS encryption, which needs no login. Two failures span T.
backend alive
    timeout check 0
    option tcp-check
    tcp-check connect default linger
    tcp-check send-binary 0000000804d21630
    tcp-check expect rstring ^[GNE]
{{- range $i, $_ := $nodes }}
    server {{ . }} {{ get $addresses . }}:5432 check inter 7500ms fall 2
{{- end }}

# Judges the node that a check names: 200 for the master, 503 if another node is master, and 404 while none is.
# So sessions outlast a restart of the master's worker, and end as soon as a silent master has a successor.
# For /reader: 200 for a standby in service, 404 while its server still answers and is not cut off, and otherwise 503.
frontend judge
    mode http
    maxconn 50
    no log
    bind abns@pgkeeper-judge
    bind abns@pgkeeper-judge-late name late
    tcp-request inspect-delay 2s
    tcp-request content accept if !{ so_name late } || WAIT_END
    # While the verdicts agree with the workers, a check rests for 2 s before its answer.
    # After a reload, another process may be asking, so each check says how many masters its process sees.
{{- range $i, $_ := $nodes }}
    use_backend judging if { srv_is_up(verdict/{{ . }}) } !{ srv_is_up(primary/{{ . }}) }
{{- end }}
    use_backend rest if !{ so_name late } { req.hdr(masters) -m str 1 } { nbsrv(verdict) eq 1 } { nbsrv(primary) eq 1 } { var(proc.settled) -m found }
    default_backend judging

# Leads back to the judge, by the socket that waits. Any change in `primary` cuts the resting checks short.
# Those checks fail once, and are repeated without a rest.
backend rest
    mode http
    no log
{{- range $i, $_ := $nodes }}
    use-server {{ . }} if TRUE
{{- end }}
{{- range $i, $_ := $nodes }}
    server {{ . }} abns@pgkeeper-judge-late track primary/{{ . }} backup on-marked-down shutdown-sessions
{{- end }}
{{- range $i, $_ := $nodes }}
    server {{ . }}-as-master abns@pgkeeper-judge track primary/{{ . }} on-marked-up shutdown-backup-sessions
{{- end }}

backend judging
    mode http
{{- range $i, $_ := $nodes }}
    http-request return status 200 if { srv_is_up(replica/{{ . }}) } { req.fhdr(x-haproxy-server-state) -m sub "name=reader/{{ . }};" }
{{- end }}
{{- range $i, $_ := $nodes }}
    http-request return status 404 if { srv_is_up(alive/{{ . }}) } !{ srv_is_up(cut-off/{{ . }}) } { req.fhdr(x-haproxy-server-state) -m sub "name=reader/{{ . }};" }
{{- end }}
    # A node first takes no new connections. Those that still try to reach it then move on, and are not closed.
    http-request return status 404 if { path /reader } { req.fhdr(x-haproxy-server-state) -m beg UP }
    http-request return status 503 if { path /reader }
    # The first verdicts are in after 200 ms.
    http-request set-var(proc.started) date(0,ms) unless { var(proc.started) -m found }
    http-request set-var(proc.settled) bool(true) if { date(0,ms),sub(proc.started) ge 200 }
    # While no node answers /primary, the last one that did is the master, unless it has stepped down.
{{- range $i, $_ := $nodes }}
    http-request set-var(txn.kept) var(proc.master) if { nbsrv(primary) eq 0 } { var(proc.master) -m str -- {{ . }} } { var(proc.stays{{ add1 $i }}) -m int 1 }
{{- end }}
    # If none has since the start of HAProxy, it is the only one whose worker says that it stays.
    # All workers get 500 ms for their first answer.
    http-request set-var(txn.staying) int(0) if { nbsrv(primary) eq 0 } !{ var(proc.master) -m found } { date(0,ms),sub(proc.started) ge 500 }
{{- range $i, $_ := $nodes }}
    http-request set-var(txn.staying) var(txn.staying),add(1) if { var(proc.stays{{ add1 $i }}) -m int 1 }
{{- end }}
{{- range $i, $_ := $nodes }}
    http-request set-var(txn.kept) str({{ . }}) if { var(txn.staying) -m int 1 } { var(proc.stays{{ add1 $i }}) -m int 1 }
{{- end }}
{{- range $i, $_ := $nodes }}
    http-request set-var(proc.master) var(txn.kept) if { var(txn.staying) -m int 1 } { var(txn.kept) -m str -- {{ . }} } { srv_is_up(kept/{{ . }}) }
{{- end }}
    http-request return status 200 if { path /kept } { query,strcmp(txn.kept) eq 0 }
{{- range $i, $_ := $nodes }}
    http-request return status 200 if { var(txn.kept) -m str -- {{ . }} } { srv_is_up(kept/{{ . }}) } { req.fhdr(x-haproxy-server-state) -m sub "name=verdict/{{ . }};" }
{{- end }}
    # After a start of HAProxy, a silent node is up although it has never answered.
    http-request return status 404 unless { nbsrv(primary) eq 1 } { var(proc.master) -m found }
{{- range $i, $_ := $nodes }}
    http-request return status 200 if { srv_is_up(primary/{{ . }}) } { req.fhdr(x-haproxy-server-state) -m sub "name=verdict/{{ . }};" }
{{- end }}
    http-request return status 503

# A check that fails because HAProxy itself stalls must end no session, so it takes three after one that was cut short.
backend verdict
    timeout check 3s
    option httpchk
    http-check send meth HEAD uri / hdr masters %[nbsrv(verdict)]
    http-check send-state
    http-check disable-on-404
{{- range $i, $_ := $nodes }}
    server {{ . }} abns@pgkeeper-judge check inter 30ms fastinter 5ms downinter 15ms fall 4
{{- end }}

backend reader
    option httpchk HEAD /reader
    http-check send-state
    http-check disable-on-404
{{- range $i, $_ := $nodes }}
    server {{ . }} abns@pgkeeper-judge check inter 500ms fastinter 100ms fall 3
{{- end }}

listen write
    {{ include "pgkeeper.bind" 5000 }}
.if defined(POOL_SESSIONS)
    # The pool connects here, because PgBouncer cannot limit the sum of its sessions. Further logins wait in the queue.
    bind 127.0.64.32:5000 maxconn "${POOL_SESSIONS}" backlog 1024
.endif
    # At a start or a reload, every server is up until its first check. After a failover, two can be up for a moment.
    # New connections wait here meanwhile, because HAProxy would send them to any of those servers.
    tcp-request inspect-delay 200ms
    tcp-request content accept if { nbsrv(write) le 1 } { var(proc.settled) -m found }
    tcp-request content reject if WAIT_END { nbsrv(write) gt 1 }
    # HAProxy passes on a 404 of a tracked server only with these two lines.
    option httpchk
    http-check disable-on-404
{{- range $i, $_ := $nodes }}
    server {{ . }} {{ get $addresses . }}:5432 tcp-ut 15s track verdict/{{ . }} on-marked-down shutdown-sessions
{{- end }}
    # With no server up, HAProxy would close new connections. Nothing listens here, so they are retried.
    server wait 127.0.0.1:1 backup

listen read
    {{ include "pgkeeper.bind" 5001 }}
    balance {{ .Values.proxy.readBalance | default "leastconn" }}
    hash-type consistent
    # While several servers are up, HAProxy uses up the retries without a pause.
    # So new connections wait here while a standby is up that has just failed its role check.
    tcp-request inspect-delay 600ms
    tcp-request content set-var(txn.replicas) nbsrv(replica)
    tcp-request content accept if { nbsrv(reader),sub(txn.replicas) le 0 } || WAIT_END
    option httpchk
    http-check disable-on-404
{{- range $i, $_ := $nodes }}
    server {{ . }} {{ get $addresses . }}:5432 tcp-ut 15s track reader/{{ . }} on-marked-down shutdown-sessions
{{- end }}
    # With no standby left, the master serves the reads.
{{- range $i, $_ := $nodes }}
    server {{ . }}-as-master {{ get $addresses . }}:5432 tcp-ut 15s track verdict/{{ . }} on-marked-down shutdown-sessions backup
{{- end }}
    server wait 127.0.0.1:1 backup
{{- end -}}
