apiVersion: v2
name: pgkeeper
description: PostgreSQL with automatic failover, without an operator
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: '>=1.27.0-0'
keywords: [postgresql, failover, high-availability]
