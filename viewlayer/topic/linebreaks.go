package topic

import (
	"cmp"
	"strings"
)

// WithoutLineBreaks returns the name of a queue or exchange as RabbitMQ declares it. A name of only
// line breaks stays as it is, because the empty name has other meanings.
func WithoutLineBreaks(name string) string {
	return cmp.Or(strings.ReplaceAll(strings.ReplaceAll(name, "\n", ""), "\r", ""), name)
}
