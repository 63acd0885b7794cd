#!/usr/bin/env bash
# run.sh SOURCE ARGUMENT...: runs a Java program with the jars that the pom.xml beside it names, and with the JVM tuned for a quick start.
here=$(cd "$(dirname "$0")" && pwd)
exec java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xmx256m -cp "$here/../../../bin/clients/$(basename "$(dirname "$1")")/*" "$@"
