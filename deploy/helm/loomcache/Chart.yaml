apiVersion: v2
name: loomcache
description: A cache that speaks the Redis protocol, and fails over without losing a write
type: application
version: 1.0.0-rc.1
appVersion: "1.0"
kubeVersion: ">=1.27.0-0"
keywords: [cache, redis, valkey, raft]
annotations:
  licenses: Apache-2.0
