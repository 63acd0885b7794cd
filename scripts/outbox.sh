#!/usr/bin/env bash
# Checks the module outbox/, which ./... of the broker's module leaves out.
# Usage: scripts/outbox.sh COMMAND [ARGUMENT]...
#
#   lint [PLATFORM]...  go vet and staticcheck; go vet also for platforms such as darwin/arm64
#   test REPORT         the tests with SQLite and Polylog, with the race detector (see go-test.sh)
#   install             installs Debian's PostgreSQL, PgBouncer, MariaDB and RabbitMQ, and starts no service
#   soak [FLAG]...      all tests with those servers too; the flags go to go test
#   bench               throughput and latency with PostgreSQL; needs an idle machine
set -euo pipefail
cd "$(dirname "$0")/../outbox"
. ../scripts/install.sh

# The SQLite driver compiles its own copy of SQLite, for a minute, unless it may use the system's.
sqlite=
[ ! -e /usr/include/sqlite3.h ] || sqlite=libsqlite3

# server FILES PACKAGE SERVICE: installs the package unless a file matches the pattern.
server() {
	compgen -G "$1" >/dev/null && return
	echo "outbox: installing $2"
	apt_install "$2"
	# The service would be started at the next boot.
	if [ -n "$3" ] && [ -d /run/systemd/system ]; then as_root systemctl disable --quiet "$3"; fi
}

postgres() { server '/usr/lib/postgresql/*/bin/postgres' postgresql postgresql; }

install() {
	postgres
	server /usr/sbin/pgbouncer pgbouncer pgbouncer
	server /usr/sbin/mariadbd mariadb-server-core ''
	server /usr/bin/mariadb mariadb-client-core ''
	../scripts/peers.sh rabbitmq-debian
}

command=${1-}
shift || true
case $command in
lint)
	export CGO_ENABLED=0 # the SQLite driver is then a stub, which is enough here
	go vet -tags "soak,$sqlite" ./...
	"$(go -C .. tool -n staticcheck)" -tags "soak,$sqlite" ./...
	for platform in "$@"; do
		# Only the testbed has code for a particular system.
		GOOS=${platform%/*} GOARCH=${platform#*/} CGO_ENABLED=0 go vet -trimpath ./internal/...
	done
	;;
test) CGO_ENABLED=1 ../scripts/go-test.sh "$1" '. ./example' -race -tags="$sqlite" -parallel 8 ;;
install) install ;;
soak)
	install
	CGO_ENABLED=1 POLYLOG_SOAK=1 go test -count=1 -timeout 60m -tags "soak,$sqlite" . "$@"
	;;
bench)
	postgres
	CGO_ENABLED=1 go test -tags "soak,$sqlite" -run '^$' -bench . -benchtime 1x .
	;;
*) sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2 ;;
esac
