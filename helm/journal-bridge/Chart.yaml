apiVersion: v2
name: journal-bridge
description: Relays events from event-sourcing journals to Kafka, exactly once and in order
type: application
version: 2.0.0
appVersion: "2.0.0"
kubeVersion: ">=1.27.0-0"
keywords: [kafka, outbox, event-sourcing, cdc, postgresql, mysql]
annotations:
  artifacthub.io/category: streaming-messaging
  artifacthub.io/license: Apache-2.0
