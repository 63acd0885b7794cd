#!/usr/bin/env bash
# run.sh SOURCE ARGUMENT...: runs a Java program with Apache Kafka's jars, and with the JVM tuned for a quick start.
here=$(cd "$(dirname "$0")" && pwd)
exec java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xmx256m "-Dlog4j2.configurationFile=$here/log4j2.properties" -cp "$here/../../../bin/peers/kafka/*" "$@"
