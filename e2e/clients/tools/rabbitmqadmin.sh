#!/usr/bin/env bash
# The management API with rabbitmqadmin 1. Each check has a vhost of its own.
. "$(dirname "$0")/checks.sh"

program=$PWD/bin/clients/rabbitmqadmin/rabbitmqadmin

admin() { python3 "$program" --host "${HTTP_ADDRESS%:*}" --port "${HTTP_ADDRESS##*:}" --vhost "$vhost" --format tsv --quiet "$@"; }

# lists WHAT COLUMNS LINE: whether a list has the line, in which blanks stand for tabs.
lists() { admin list "$1" $2 | tr '\t' ' ' | grep -Fx -- "$3"; }

enter() {
	vhost=$(fresh vhost)
	admin declare vhost name="$vhost"
	trap 'admin delete vhost name="$vhost"' EXIT
}

about check_messages 'declare, bind, publish, get and purge'
check_messages() {
	enter
	admin declare exchange name=shop type=topic
	admin declare queue name=orders arguments='{"x-max-length":10}'
	admin declare binding source=shop destination=orders routing_key='order.#'
	lists bindings 'source destination routing_key' 'shop orders order.#'
	admin publish exchange=shop routing_key=order.new payload=first properties='{"headers":{"n":1}}'
	admin publish routing_key=orders payload=second
	until_true 'the depth' lists queues 'name messages' 'orders 2'
	admin get queue=orders ackmode=ack_requeue_false | grep first
	admin purge queue name=orders
	until_true 'the purge' lists queues 'name messages' 'orders 0'
	if admin declare queue name=orders durable=false; then fail 'an inequivalent declaration was accepted'; fi
}

about check_definitions 'policies, and the export and import of a vhost'
check_definitions() {
	enter
	admin declare queue name=jobs
	admin declare policy name=short pattern='^jobs' definition='{"max-length":1}' apply-to=queues
	until_true 'the policy' lists queues 'name policy' 'jobs short'
	admin export definitions.json
	admin delete queue name=jobs
	admin delete policy name=short
	admin import definitions.json
	until_true 'the import' lists queues 'name policy' 'jobs short'
}

about check_lists 'users, permissions and the lists of the cluster'
check_lists() {
	enter
	user=$(fresh user)
	admin declare user name="$user" password=sesame tags=monitoring
	admin declare permission vhost="$vhost" user="$user" configure='^a' write='^b' read='^c'
	lists permissions 'user configure' "$user ^a"
	admin --username "$user" --password sesame show overview rabbitmq_version | grep '^[34]\.'
	lists nodes running True
	for what in connections channels consumers exchanges vhosts users parameters operator_policies vhost_limits; do admin list $what; done
	admin delete user name="$user"
}

run_checks "$@"
