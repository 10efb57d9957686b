apiVersion: v2
name: ackproxy
description: A Kafka proxy for share groups that sees every acknowledgement
type: application
version: 0.17.0
appVersion: 0.17.0
keywords: [kafka, proxy, share-groups, kip-932, audit]
annotations:
  artifacthub.io/license: Apache-2.0
