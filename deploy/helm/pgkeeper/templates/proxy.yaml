{{- include "pgkeeper.normalize" . -}}
{{- $configuration := include "pgkeeper.haproxy" . | trim }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "pgkeeper.metadata" (list . "-proxy" "proxy") | nindent 2 }}
data:
  haproxy.cfg: |
    {{- $configuration | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "pgkeeper.metadata" (list . "-proxy" "proxy") | nindent 2 }}
spec:
  replicas: {{ .Values.proxy.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 100%}
  selector:
    matchLabels:
      {{- include "pgkeeper.selector" (list . "proxy") | nindent 6 }}
  template:
    metadata:
      {{- include "pgkeeper.podMetadata" (list . "proxy" (dict "checksum/configuration" (sha256sum $configuration))) | nindent 6 }}
    spec:
      {{- include "pgkeeper.pod" (list . "proxy") | nindent 6 }}
      {{- include "pgkeeper.affinity" (list . "proxy" "preferred") | nindent 6 }}
      enableServiceLinks: true
      containers:
        - name: haproxy
          image: {{ .Values.proxy.image | default (include "pgkeeper.image" .) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{ toJson .Values.securityContext }}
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
              exec: {command: [sleep, '5']}
          resources: {{ toJson .Values.proxy.resources }}
          volumeMounts:
            - {name: configuration, mountPath: /etc/pgkeeper/proxy}
      volumes:
        - {name: configuration, configMap: {name: {{ include "pgkeeper.name" . }}-proxy}}
