apiVersion: v2
name: etcd
description: etcd in C, with mutual TLS and the settings for unattended operation
type: application
version: 0.9.0
appVersion: 3.7.5-c.0.9.0
kubeVersion: ">=1.26.0-0"
