package harness

// AnonymousLocal returns an environment in which a broker keeps admitting local clients without a
// login after a test has given it users, followed by further variables.
func AnonymousLocal(env ...string) []string {
	return append([]string{"POLYLOG_KAFKA_ANONYMOUS=local", "POLYLOG_MQTT_ANONYMOUS=local", "POLYLOG_STOMP_ANONYMOUS=local"}, env...)
}
