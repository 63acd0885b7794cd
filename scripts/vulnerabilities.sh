#!/usr/bin/env bash
# Fails if the broker or the module outbox calls code with a known vulnerability, also in Go's own
# library. Where the database cannot be reached, it says NOT TESTED and passes. .ci/run calls it.
# Usage: scripts/vulnerabilities.sh [DATABASE]
#
# DATABASE is an http, https or file URL. The default is GOVULNDB, or else Go's public database.
set -euo pipefail
cd "$(dirname "$0")/.."

database=${1:-${GOVULNDB:-https://vuln.go.dev}}
database=${database%/}

# As a tool in go.mod, govulncheck would raise the versions of modules that it shares with others.
govulncheck=golang.org/x/vuln/cmd/govulncheck@v1.10.0

# Asking first saves building the tool, and tells an absent database from a failure of the check.
index=$database/index/db.json
[[ $database = file:* ]] || index+=.gz
if ! why=$(curl -fsSL --connect-timeout 3 --max-time 10 -o /dev/null "$index" 2>&1); then
	echo "govulncheck: NOT TESTED: $database cannot be reached: $why"
	exit 0
fi

# These are the flags of `make build`, so the check sees the files of a release.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS CGO_ENABLED=0
status=0
go run "$govulncheck" -db "$database" $(go list ./... | grep -v /e2e) || status=1
go run "$govulncheck" -db "$database" -C outbox $(go -C outbox list ./... | grep -v /testbed) || status=1
exit "$status"
