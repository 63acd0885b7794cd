#!/usr/bin/env bash
# Runs Groups.java with the client and the tools of Apache Kafka.
here=$(cd "$(dirname "$0")" && pwd)
exec java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xmx256m "-Dlog4j2.configurationFile=$here/log4j2.properties" \
	-cp "$here/../../../bin/peers/kafka/*" "$here/Groups.java" "$@"
