apiVersion: v2
name: ackproxy-inject
description: Adds ackproxy as a sidecar to pods with a label
type: application
version: 0.17.0
appVersion: 0.17.0
kubeVersion: ">=1.29.0-0" # for native sidecars. The label needs 1.36
keywords: [kafka, proxy, share-groups, kip-932, audit, sidecar]
annotations:
  artifacthub.io/license: Apache-2.0
