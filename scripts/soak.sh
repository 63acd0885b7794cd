#!/usr/bin/env bash
# Runs the randomized and long-running tests repeatedly, with new seeds.
# Usage: scripts/soak.sh TIME [PART]...
#
# TIME is an integer followed by s, m or h (90s, 30m, 8h), and is divided among the parts. Each part
# runs at least once, and installs the third-party servers and clients that it needs.
#
#   sim         Random workloads and faults in simulated time, as in make sim.
#   schedules   The cluster tests and simulated end-to-end tests, with new goroutine schedules.
#   chaos       Crashes, pauses, network partitions and disk loss on three nodes, under load.
#   sick        Hung and slow disks, CPU starvation, slow and broken networks, and bit flips in any
#               file, under load.
#   rolling     A rolling restart must block no client for more than 0.5 s. Needs an idle machine.
#   outages     librdkafka and Java consumers and exactly-once pipelines must survive restarts and
#               network partitions. Their share consumers must accept or dead-letter each record
#               exactly once through crashes. Needs root.
#   routine     Workers without confirms and slow Kafka consumers lose nothing in rolling restarts,
#               disk alarms, quotas, worker restarts and crashes, alone and in pairs. Needs root.
#   failover    Write latency when a node hangs, is partitioned or rejoins.
#   second      A second node fails after recovery from the first, for every pair of failure types.
#   nine        Scaling from three nodes to nine, losing four at once, and a rolling restart, under
#               load.
#   disks       Equal-sized disks that fill and drain, nodes out of space, and corruption on any
#               node.
#   kills       Random crashes and misbehaving clients on one node; MQTT also on three.
#   mistakes    Operator errors with clusters, backups and recovery.
#   clock       Clock skew on one of three nodes.
#   leaks       Memory leaks on three nodes when objects are repeatedly created and deleted.
#   ledger      Random queue operations over all protocols, accounting for every message, on one
#               node and on three.
#   seams       Every queue operation in every queue state, on three nodes.
#   tiers       Tiered storage on three nodes, with ten times more data than disk space and leader
#               crashes during uploads. Rollback to 0.3.0, built from the git history.
#   moving      Protocol cutover and rollback of a sample shop, with node crashes, including during
#               polylog move.
#   links       Shovels, federation and bridges with RabbitMQ and Mosquitto, with crashes on both
#               sides and a backlog larger than memory.
#   directory   Logins with Samba's Active Directory. Needs root.
#   outbox      The outbox module under crashes, with PostgreSQL, MariaDB and RabbitMQ.
#   scale       100,000 idle MQTT clients, a million offline sessions, 100,000 queues and a million
#               aborted transactions. Runs only when named.
#   memory      Memory growth, clients that are faster than the disk, and the largest input for each
#               route and authentication method, with limits.memory at 512 MiB.
#   nodes       All end-to-end tests, on clusters of three real processes.
#   random      The randomized tests of all packages, with ten times as many histories.
#   omissions   Mutation testing: removing any fsync or transaction precondition must fail a test.
#               Runs only when named.
#   fuzz        All fuzz targets.
#   upgrade     Rolling upgrades from 0.10.0 and the last release, built from the git history, and go install.
#   import      Migration from RabbitMQ, Kafka and Mosquitto under load and crashes, including
#               Spring and Celery. Random RabbitMQ and Kafka workloads, compared with and without
#               migration.
#   sources     Migration from RabbitMQ 3.10, 3.13 and 4.2 clusters behind HAProxy, with a node
#               restarted, killed or partitioned, and from Kafka 2.8 and 3.5. Needs root.
#   s3          Bucket operations, restore, and chaos with direct topics, on Garage and SeaweedFS.
#   package     Builds, unpacks and runs a release for this machine. Needs dpkg-deb.
#   manual      The manual's examples that need three nodes, Kafka or RabbitMQ.
#   docker      The image as a replacement for the RabbitMQ and Kafka images, with Docker, Compose,
#               Testcontainers and Nagios checks. Needs root.
#   kubernetes  Upgrading, scaling and draining the Helm chart on Kubernetes, under load. Needs
#               root.
#   peers       Comparisons with other brokers: starting and stopping them, the transaction checker
#               on Kafka and without fencing, a round trip of RabbitMQ definitions, the image in
#               their place (needs root), pipelining and limits.
#
# Most three-node tests run in simulated time, with random goroutine scheduling. If the overlay does
# not support this Go version, they use real processes or are skipped, and the sim part fails.
#
# Each failure prints a command to reproduce it. The run continues, and exits with status 1.
set -euo pipefail
cd "$(dirname "$0")/.."

# End-to-end tests that have clusters of their own, or look at single processes.
disks='DisksOfEqualSize|ReplayWindowYields|FullestDisk|OnFullDisks|OnAFullDisk|WithoutRoom|GivesUpIts|HealEachOther|LostASegment|FlippedBytes|HangsOnDamage'
own_nodes=$disks'|TieredHistory|TieredCluster|TieredLog|TestSick|TestLargest|WrongClock|HeapComesBack|NoPortOf|TestMistake|TestManual|SecondFailure|NineNodes|ThirdNode|FailoverTimes|Chaos|Histories|NodeEnds|Minority|EmptyNode|FirstOfThree|Rolling|Belong|Operator|Bench|HasNoRaces|Hostile|MQTTKeeps|MovesIn|ImportSpeed|PackagedBroker|ScalesTo|ComeFromRabbitMQ|TransactionChecker|AfterOutages|InAnOutage|RoutineOperations'
# The tests of imports that run beside their old broker.
side_by_side='BothSides|CreatedAgainDeletes|FollowTheSource|NamedBeforeAMove|FlowBack|VerdictsHold|TheirOwnReports|TheUnitRuns'

usage() { sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
[[ ${1-} =~ ^([0-9]+)([smh])$ ]] || usage
total=$((10#${BASH_REMATCH[1]}))
case ${BASH_REMATCH[2]} in
m) total=$((total * 60)) ;;
h) total=$((total * 3600)) ;;
esac
shift
parts='sim schedules chaos sick disks rolling outages routine failover second nine kills mistakes clock leaks ledger seams tiers moving links directory outbox scale omissions memory nodes random fuzz upgrade import sources s3 package manual docker kubernetes peers'
[ $# -gt 0 ] || set -- ${parts/ scale omissions/}
for name in "$@"; do
	[[ $name =~ ^(${parts// /|})$ ]] || usage
done
share=$((total / $#))

# With -p 1, the brokers of one package do not compete with those of another.
in_real_time() { scripts/check-run.sh "$@" && go test -count=1 -p 1 "$@"; }

if scripts/sim.sh flag >/dev/null; then
	simulated() { scripts/check-run.sh "$@" && scripts/sim.sh test -count=1 -p 1 "$@"; }
else
	echo 'there is no simulation: tests run in real time, or are skipped'
	simulated() { in_real_time "$@"; }
fi

# calling PATTERN prints an expression for the end-to-end tests that have such a line. It leaves
# out the tests that only soak, because other parts run them.
calling() {
	awk -v pattern="$1" '
		/^func / { name = $2; sub(/\(.*/, "", name); wanted = soaks = 0 }
		$0 ~ pattern { wanted = 1 }
		/seed[.]Soak[(]/ { soaks = 1 }
		/^}/ && name ~ /^Test/ && wanted && !soaks { names = names "|" name; name = "" }
		END { print "^(" substr(names, 2) ")$" }
	' e2e/*_test.go e2e/{faults,groups,imports,links,shop,tiering}/*_test.go
}

schedules() {
	local status=0
	simulated -timeout 30m ./cluster || status=1
	simulated -timeout 60m -run "$(calling 'sim[.](Test|Only|OrSoak)[(]')" ./e2e ./e2e/{faults,groups,imports,links,shop,tiering} || status=1
	E2E_NODES=3 simulated -timeout 30m -run "$(calling SimulateCluster)" ./e2e || status=1
	return "$status"
}

oracle() {
	local status=0
	in_real_time -timeout 60m -v -parallel 10 -run MovesInAsOne ./e2e/imports/oracle || status=1
	simulated -timeout 30m -v -run PolylogAsRabbitMQ ./e2e/imports/oracle || status=1
	return "$status"
}

sources() {
	scripts/peers.sh rabbitmq rabbitmq-3.10 rabbitmq-3.13 haproxy kafka-2.8 kafka-3.5 &&
		in_real_time -timeout 3h -v -parallel 3 -run 'BehindHAProxy|WithoutTopicIDs|ExportsWithOddValues' ./e2e/imports ./e2e/imports/oracle
}

part() {
	case $1 in
	sim) scripts/sim.sh play "${share}s" ;;
	schedules) schedules ;;
	chaos) simulated -timeout 30m -run 'Chaos|Histories' ./e2e/faults ;;
	sick) simulated -timeout 60m -run '^TestSick' ./e2e/faults ;;
	rolling) in_real_time -run HoldsUpNoClient ./e2e/faults ;;
	outages) scripts/clients.sh drivers && scripts/peers.sh kafka && in_real_time -timeout 30m -run AfterOutages ./e2e/faults ;;
	routine) scripts/clients.sh && in_real_time -timeout 60m -run RoutineOperationsAloneAndInPairs ./e2e/faults ;;
	failover) simulated -run WritesGoOnSoon ./e2e/faults ;;
	second) simulated -timeout 60m -run SecondFailure ./e2e/faults ;;
	nine) simulated -timeout 30m -run NineNodes ./e2e/faults && in_real_time -timeout 30m -parallel 1 -run NineNodes ./e2e/faults ;;
	disks) simulated -timeout 30m -run "$disks" ./e2e/faults ;;
	kills) simulated -timeout 30m -run 'Kill|Hostile' -skip 'TestReal.*MovesIn' ./e2e ./e2e/faults ;; # those are in import
	mistakes) simulated -timeout 30m -run 'TestMistake|TestManual' ./e2e/faults ./e2e/tiering ;;
	clock) simulated -run WrongClock ./e2e/faults ;;
	leaks) in_real_time -timeout 30m -run HeapComesBack ./e2e ;;
	scale) in_real_time -timeout 60m -run ScalesTo ./e2e ./protocols/mqtt ./viewlayer/transaction ;;
	ledger) simulated -timeout 30m ./e2e/ledger && E2E_NODES=3 simulated -timeout 60m ./e2e/ledger ;;
	seams) E2E_NODES=3 simulated -timeout 30m -run WhereFeaturesMeet ./e2e ;;
	tiers) simulated -timeout 30m -run '^TestTiered' ./e2e/tiering ;;
	moving) simulated -timeout 30m -run Killed ./e2e/shop ;;
	links) scripts/peers.sh rabbitmq mosquitto && in_real_time -timeout 60m -v -parallel 1 -run TestSoak ./e2e/links ;;
	directory) scripts/samba.sh && in_real_time -run ActiveDirectory ./e2e/directory -slapd ;;
	outbox) scripts/outbox.sh soak ;;
	memory) go run ./e2e/growth -memory 512MiB && in_real_time -timeout 60m -run 'TestLargest|TestMemoryHolds' ./e2e ./e2e/growth ;;
	nodes) E2E_NODES=3 in_real_time -timeout 30m -skip "$own_nodes|$side_by_side" ./e2e ./e2e/{faults,imports,tiering} ;;
	random) CGO_ENABLED=1 go test -count=1 -timeout 60m -race -skip ScalesTo $(go list ./... | grep -v /e2e) ;;
	omissions) go run ./e2e/omit "$(scripts/sim.sh flag || echo -overlay=)" -tests './logstore ./logstore/vfs ./cluster ./viewlayer/... ./protocols/... ./e2e/sim' ./logstore ./logstore/bucket ./logstore/vfs ./cluster ./viewlayer/... ;;
	fuzz) FUZZTIME=$((share / $(grep -rhE --include='*_test.go' '^func Fuzz' . | wc -l) + 1))s scripts/fuzz.sh ;;
	upgrade) in_real_time -timeout 30m -run 'RollingUpgrade|GoInstalls' ./e2e ;;
	import) scripts/peers.sh rabbitmq kafka mosquitto && scripts/clients.sh && in_real_time -timeout 30m -run 'TestReal.*MovesIn' ./e2e/imports && oracle ;;
	sources) sources ;;
	s3) scripts/buckets.sh && E2E_S3='garage seaweedfs' in_real_time -timeout 30m -run RealS3 ./gateway/tiering/s3 ./e2e/tiering ./e2e/faults ;;
	package) in_real_time -timeout 30m -run PackagedBroker ./e2e ;;
	manual) scripts/peers.sh rabbitmq kafka && scripts/clients.sh && go run ./e2e/manual -soak ;;
	docker) scripts/docker.sh ;;
	kubernetes) in_real_time -timeout 60m -v -run OnKubernetes ./e2e/kubernetes ;;
	peers) scripts/peers.sh kafka rabbitmq mosquitto && in_real_time -timeout 30m -run 'Peers|ComeFromRabbitMQ|TransactionChecker|SwappedImage' ./e2e/harness ./e2e ./e2e/{faults,imports,pipelined,responses} ;;
	esac
}

export POLYLOG_SOAK=1
printed=$(mktemp)
trap 'rm -f "$printed"' EXIT
runs=0 failed=0
for name in "$@"; do
	until=$((SECONDS + share))
	while :; do
		began=$SECONDS
		runs=$((runs + 1))
		if part "$name" >"$printed" 2>&1; then
			printf '%s: passed in %d s\n' "$name" "$((SECONDS - began))"
		else
			failed=$((failed + 1))
			cat "$printed"
			printf '%s: FAILED after %d s\n' "$name" "$((SECONDS - began))"
		fi
		[[ $name != manual && $name != directory && $name != peers && $name != sources && $name != package && $name != docker && $name != kubernetes && $name != scale && $name != omissions && $name != memory && $name != upgrade ]] && [ "$SECONDS" -lt "$until" ] || break # these have nothing random, or enough seeds
	done
done
printf '%d runs, %d failed\n' "$runs" "$failed"
[ "$failed" = 0 ]
