#!/usr/bin/env bash
# Measures Polylog beside other brokers on this machine and prints the tables of docs/reference/benchmarks.md; progress goes to stderr. It takes about an hour and a
# half, during which nothing else should run. What it needs is installed first (scripts/peers.sh); what it starts is ended, and its data removed, at the end.
#
#   scripts/bench-peers.sh                               all
#   scripts/bench-peers.sh -only amqp,kafka              some of the comparisons
#   scripts/bench-peers.sh -only kafka -- -seconds 10    with flags of `polylog bench kafka`
#   scripts/bench-peers.sh -sync-delay 4ms -only kafka   on a slower disk; Linux only
#
# One node of each:
#   amqp                  RabbitMQ
#   exchanges             RabbitMQ: fanout to 10 queues, topic with 1,000 bindings, headers with 100
#   features              RabbitMQ: TTL and length limit, reject to a dead-letter exchange, five priorities
#   perftest              RabbitMQ, with its own PerfTest as the driver of both
#   stomp                 RabbitMQ with its plugin: one queue
#   stomp-broadcast       the same: one topic with 1,000 subscribers
#   kafka                 Kafka with its defaults
#   kafka-synced          Kafka that syncs before it acknowledges
#   kafka-small           Kafka: compression, a group, 50 producers that wait, 200 partitions; also kafka-small-synced
#   kafka-java            Kafka, with its own ProducerPerformance as the driver of both; also kafka-java-synced; Linux only
#   amqp-large            RabbitMQ: bodies of 256 KiB and 1 MiB
#   amqp-tls, kafka-tls   RabbitMQ and Kafka, with TLS on both sides
#   kafka-transactions    the same Kafka: transactions that read and write 1 and 100 records
#   mqtt                  Mosquitto and mochi-mqtt: 1 to 1, 1,000 to 1 and 1 to 1,000; always three rounds
# Three nodes of each, on this machine. The exit status is 1 if Polylog's rate is less than twice the other's somewhere:
#   amqp-cluster          RabbitMQ with quorum queues
#   kafka-cluster         Kafka with three copies, two of which are there before it acknowledges, with its defaults otherwise
#   kafka-cluster-synced  the same, but each copy is on its disk then
# Three nodes of each, one broker at a time:
#   failover              RabbitMQ and Kafka: the longest wait for a confirm after each node is killed or frozen; -- -rounds N
# Three nodes of each, without clients; Linux only:
#   idle                  RabbitMQ: processor time; -- -seconds N
# One node and three, with 0 and 4 ms more for each sync of every broker; Linux only:
#   everyday              RabbitMQ, Kafka and Mosquitto: common clients with their defaults; -- -h lists its flags
# Polylog alone:
#   permissions           a user whose permission has expressions, among 10,000, beside guest
#   lag                   how long after one of three nodes' acknowledgement the others have a record
set -euo pipefail
cd "$(dirname "$0")/.."

# Which of them is known from the word behind -only; without it, all.
only=" $* "
only=${only##* -only }
only=,${only%% *},
needed=()
case $only in *,amqp,* | *,amqp-* | *,exchanges,* | *,features,* | *,stomp* | *,idle,*) needed+=(rabbitmq) ;; esac
case $only in *,kafka,* | *,kafka-*) needed+=(kafka) ;; esac
case $only in *,failover,*) needed+=(rabbitmq kafka) ;; esac
case $only in *,everyday,*) needed+=(rabbitmq kafka mosquitto) ;; esac
case $only in *,perftest,*) needed+=(rabbitmq perftest) ;; esac
case $only in *,mqtt,*) needed+=(mosquitto mochi) ;; esac
if [ ${#needed[@]} -gt 0 ]; then scripts/peers.sh "${needed[@]}" >&2; elif [[ $only != ,lag, && $only != ,permissions, ]]; then scripts/peers.sh >&2; fi
if [[ $only == *,everyday,* || " $* " != *" -only "* ]]; then scripts/clients.sh drivers >&2; fi
make --no-print-directory build >&2

# The data of all lies beside each other on the disk of this folder: a temporary folder might be in memory.
mkdir -p bin/bench-data
trap 'rm -rf bin/bench-data' EXIT
go build -o bin/peerbench ./e2e/peerbench
E2E_BINARY=bin/polylog TMPDIR=$PWD/bin/bench-data bin/peerbench "$@"
