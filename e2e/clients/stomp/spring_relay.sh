#!/usr/bin/env bash
# Runs RelayClient.java together with the Spring configuration of docs/develop/stomp.md.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
made=$(mktemp -d)
trap 'rm -rf "$made"' EXIT
mkdir "$made/stomp" # the folder's name chooses the jars
{
	cat "$here/RelayClient.java"
	awk '/^```/ { inside = ($0 == "```java"); next } inside' "$here/../../../docs/develop/stomp.md"
} >"$made/stomp/RelayClient.java"
bash "$here/../spring/run.sh" "$made/stomp/RelayClient.java" "$@"
