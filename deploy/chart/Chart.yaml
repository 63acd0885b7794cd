apiVersion: v2
name: polylog
description: One broker for AMQP, Kafka, MQTT and STOMP
# `make package` sets both versions. In a clone, the chart runs the image that `make image` has built.
version: 0.0.0
appVersion: latest
kubeVersion: ">=1.28.0-0"
keywords: [amqp, kafka, mqtt, stomp, broker]
annotations:
  licenses: Apache-2.0
