apiVersion: v2
name: litecd
description: An etcd-compatible key-value store, with mutual TLS and authentication
type: application
version: 1.1.0
appVersion: 1.1.0
