apiVersion: v2
name: polylog
description: One broker for AMQP, Kafka, MQTT and STOMP
# Builds from a clone take their version from here, and `make package` sets both versions.
version: 1.0.0-rc.2
# In a clone, the chart runs the image that `make image` has built.
appVersion: latest
kubeVersion: ">=1.28.0-0"
keywords: [amqp, kafka, mqtt, stomp, broker]
annotations:
  licenses: Apache-2.0
