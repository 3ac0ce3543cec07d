apiVersion: v2
name: holdfast
description: A distributed key-value store that speaks etcd's v3 API
type: application
version: 0.11.0
# The default image tag. `make images` builds this one; a release replaces both versions with its own.
appVersion: dev
# The proxies use a sleep action in their preStop hook.
kubeVersion: ">=1.30.0-0"
keywords: [etcd, key-value, raft]
sources: [https://github.com/holdfastdb/holdfast]
