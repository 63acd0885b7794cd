package eventtopic

import (
	"regexp"
	"strings"
)

// Kafka frameworks name a consumer's retry and dead-letter topics after the topic that it reads.
var (
	retrySuffix  = regexp.MustCompile(`(?i)^(.+)([-._](?:retry|dlt|dlq|dead-?letters?))(?:[-._]?\d+[a-z]{0,3})*$`)
	retryPrefix  = regexp.MustCompile(`^(?:dead-letter-topic-|error\.|(?:retry|dlt|dlq)[-._])(.+)$`)
	springSuffix = regexp.MustCompile(`^(.+)(?:-retry(?:-\d+)*|-dlt|\.DLT)$`)
)

// RetryOrigins returns the topics for which a name could be the retry or dead-letter topic.
func RetryOrigins(name string) (origins []string) {
	m := retrySuffix.FindStringSubmatch(name)
	if m != nil && m[2] == ".retry" { // with further words, this is more likely an event name
		return m[1:2]
	}
	if m == nil {
		m = retryPrefix.FindStringSubmatch(name)
	}
	if m == nil {
		return nil
	}
	// The consumer group's name may follow the topic's.
	for end := len(m[1]); end > 0; end = strings.LastIndexAny(m[1][:end], "-._") {
		origins = append(origins, m[1][:end])
	}
	return origins
}

// SpringRetryOrigin returns the topic from which Spring Kafka derives a name by default, or "".
func SpringRetryOrigin(name string) string {
	if m := springSuffix.FindStringSubmatch(name); m != nil {
		return m[1]
	}
	return ""
}
