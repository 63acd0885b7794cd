# Precedes each command of a session. A tool that is given no address gets that of the page's broker,
# so that it never reaches a broker that runs at the usual port of this machine.
set -o pipefail

polylog() {
	case " $* " in
	" bench "*) echo "a session cannot run polylog bench" && return 1 ;;
	" certs "* | " check "* | " config "* | " help "* | " probe "* | " version "* | " tier restore "* | " restore "* | " cluster recover "* | *" -http "* | *" --http "*) "$BROKER" "$@" ;;
	*) "$BROKER" "$@" -http 127.0.0.1:15672 ;;
	esac
}

amqp_tool() {
	case " $* " in
	*" --url"* | *" -u "*) command "$@" ;;
	*) command "$1" --url amqp://127.0.0.1:5672 "${@:2}" ;;
	esac
}
for tool in amqp-declare-queue amqp-delete-queue amqp-publish amqp-get amqp-consume; do
	eval "$tool() { amqp_tool $tool \"\$@\"; }"
done

# A later -h or -p wins.
for tool in mosquitto_pub mosquitto_sub mosquitto_rr; do
	eval "$tool() { command $tool -h 127.0.0.1 -p 1883 \"\$@\"; }"
done
