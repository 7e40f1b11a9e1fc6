apiVersion: v2
name: simple-kv
description: A replicated key-value store for Redis clients, with one address that survives a failover
version: 0.13.0
appVersion: 0.13.0
