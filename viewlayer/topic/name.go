package topic

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

const (
	// AMQPNameMax is the maximum length of an AMQP name in bytes, which is a short string. It limits
	// the names of all topics.
	AMQPNameMax = 255
	// KafkaNameMax is the maximum length of a Kafka topic name in bytes.
	KafkaNameMax = 249
	// EscapePrefix is the prefix of a topic's Kafka name if Kafka does not allow the topic's own name.
	// No other Kafka name has it.
	EscapePrefix = "amqp--"
	// digestStart is the prefix of a topic's Kafka name if the escaped name would be too long. No
	// escaped name has it, because there a hyphen is always followed by two digits.
	digestStart = EscapePrefix + "sha256--"
	// reservedPrefix is the prefix of the names that AMQP reserves for the broker (AMQP 0-9-1,
	// 1.7.2.1).
	reservedPrefix = "amq."
)

// NameError says why a topic name is invalid.
type NameError struct {
	Name   string
	Reason string // what is wrong, and what is allowed
}

func (e *NameError) Error() string { return fmt.Sprintf("name %q: %s", e.Name, e.Reason) }

// CheckAMQPName checks a name that an AMQP client gives to a queue: 1 to 255 bytes, not beginning
// with "amq.". As in RabbitMQ, any bytes are allowed. The error is a *NameError.
func CheckAMQPName(name string) error {
	switch {
	case name == "":
		return &NameError{name, "is empty"}
	case len(name) > AMQPNameMax:
		return &NameError{name, fmt.Sprintf("has %d bytes, at most %d are allowed", len(name), AMQPNameMax)}
	case strings.HasPrefix(name, reservedPrefix):
		return &NameError{name, fmt.Sprintf("begins with the reserved prefix %q", reservedPrefix)}
	}
	return nil
}

// CheckKafkaName checks a topic name from a Kafka client. It must have 1 to 249 letters, digits,
// '.', '_' and '-', and must not be "." or "..". A name that begins with EscapePrefix must be a
// result of KafkaName. The error is a *NameError.
func CheckKafkaName(kafka string) error {
	if reason := illegal(kafka); reason != "" {
		return &NameError{kafka, reason}
	}
	if IsDigest(kafka) {
		return nil
	}
	_, err := FromKafkaName(kafka)
	return err
}

// illegal returns why Kafka does not allow a name, or "".
func illegal(name string) string {
	switch {
	case name == "":
		return "is empty"
	case name == "." || name == "..":
		return "is not allowed as a topic name"
	case len(name) > KafkaNameMax:
		return fmt.Sprintf("has %d bytes, at most %d are allowed", len(name), KafkaNameMax)
	}
	for i := range len(name) {
		if !legalByte(name[i]) {
			return fmt.Sprintf("has %q at byte %d, allowed are letters, digits, '.', '_' and '-'", name[i], i)
		}
	}
	return ""
}

func legalByte(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '_' || c == '-'
}

// KafkaName returns the name under which Kafka clients see a topic. That is the name itself if
// Kafka allows it and it does not begin with EscapePrefix. Otherwise it is EscapePrefix plus the
// escaped name, in which each byte other than a letter, digit, '.' or '_' becomes a hyphen and two
// lower-case hex digits. For example, "a b" becomes "amqp--a-20b". If that exceeds 249 bytes, the
// result is "amqp--sha256--" and the name's SHA-256 in hex (IsDigest). A digest cannot be reversed,
// so the catalog stores the mapping.
func KafkaName(name string) string {
	if illegal(name) == "" && !strings.HasPrefix(name, EscapePrefix) {
		return name
	}
	const digits = "0123456789abcdef"
	var b strings.Builder
	b.WriteString(EscapePrefix)
	for i := range len(name) {
		if c := name[i]; c != '-' && legalByte(c) {
			b.WriteByte(c)
		} else {
			b.Write([]byte{'-', digits[c>>4], digits[c&15]})
		}
	}
	if b.Len() > KafkaNameMax {
		sum := sha256.Sum256([]byte(name))
		return digestStart + hex.EncodeToString(sum[:])
	}
	return b.String()
}

// IsDigest reports whether a Kafka name is a hash, which only the catalog can resolve.
func IsDigest(kafka string) bool {
	rest, ok := strings.CutPrefix(kafka, digestStart)
	return ok && len(rest) == 2*sha256.Size && strings.Trim(rest, "0123456789abcdef") == ""
}

func digestName(name string) (kafka string, ok bool) {
	kafka = KafkaName(name)
	return kafka, IsDigest(kafka)
}

// FromKafkaName is the inverse of KafkaName. It returns a *NameError for a name that Kafka does not
// allow, for one that begins with EscapePrefix but is not a result of KafkaName, and for a digest.
func FromKafkaName(kafka string) (name string, err error) {
	if reason := illegal(kafka); reason != "" {
		return "", &NameError{kafka, reason}
	}
	escaped, ok := strings.CutPrefix(kafka, EscapePrefix)
	if !ok {
		return kafka, nil
	}
	if IsDigest(kafka) {
		return "", &NameError{kafka, "is a shortened Kafka name that matches no existing topic"}
	}
	var b strings.Builder
	for i := 0; i < len(escaped); i++ {
		if escaped[i] != '-' {
			b.WriteByte(escaped[i])
			continue
		}
		var c [1]byte
		if i+2 >= len(escaped) {
			return "", &NameError{kafka, fmt.Sprintf("ends within an escape; names that begin with %q are reserved for escaped ones", EscapePrefix)}
		}
		if _, err := hex.Decode(c[:], []byte(escaped[i+1:i+3])); err != nil {
			return "", &NameError{kafka, fmt.Sprintf("has no hexadecimal digits after the hyphen at byte %d; names that begin with %q are reserved for escaped ones",
				len(EscapePrefix)+i, EscapePrefix)}
		}
		b.WriteByte(c[0])
		i += 2
	}
	if name = b.String(); name == "" || KafkaName(name) != kafka {
		return "", &NameError{kafka, fmt.Sprintf("is not in canonical escaped form; names that begin with %q are reserved for escaped ones", EscapePrefix)}
	}
	return name, nil
}
