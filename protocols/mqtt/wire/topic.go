package wire

import "bytes"

// sharePrefix starts the filter of a shared subscription (4.8.2).
const sharePrefix = "$share/"

// ValidTopic reports whether a message can be published to the topic (4.7).
func ValidTopic(topic []byte) bool {
	return len(topic) > 0 && ValidString(topic) && !hasWildcard(topic)
}

func hasWildcard(s []byte) bool {
	return bytes.IndexByte(s, '+') >= 0 || bytes.IndexByte(s, '#') >= 0
}
