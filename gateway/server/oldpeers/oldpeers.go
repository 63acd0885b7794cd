// Package oldpeers detects that a container was part of a Kafka or RabbitMQ cluster before its
// image was replaced with Polylog's. Each such container would become an independent broker, and
// clients would see only some of the messages.
//
// Detection uses the old image's environment variables and mounted files, without network access.
// If these are ambiguous, only the broker with the first ID may start. The package cannot form a
// cluster, because the old settings contain no cluster secret.
package oldpeers

import (
	"io/fs"
	"strings"
)

// Finding is what the settings of the old image say about other brokers. Its texts name the
// variable or file, and show no values.
type Finding struct {
	// Several says why the container is, or may well be, one of several brokers.
	Several string
	// Doubt describes what other brokers could share with this one, although nothing indicates that
	// they exist.
	Doubt string
}

// Find reads a container's environment, and its files below root.
func Find(environ []string, root fs.FS) Finding {
	env := map[string]string{}
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); strings.TrimSpace(value) != "" {
			env[name] = strings.TrimSpace(value)
		}
	}
	kafka, rabbitMQ := readKafka(env, root).find(), findRabbitMQ(env, root)
	if kafka.Several != "" || rabbitMQ == (Finding{}) {
		return kafka
	}
	return rabbitMQ
}

type setting struct{ value, source string }

// readFiles yields the names and contents of the readable files that match a pattern.
func readFiles(root fs.FS, patterns ...string) func(yield func(name, text string) bool) {
	return func(yield func(name, text string) bool) {
		for _, pattern := range patterns {
			names, _ := fs.Glob(root, strings.Trim(pattern, "/")) // a malformed pattern matches nothing
			for _, name := range names {
				if text, err := fs.ReadFile(root, name); err == nil && !yield("/"+name, string(text)) {
					return
				}
			}
		}
	}
}

// assignments yields the lines KEY = VALUE of a file, and skips comments.
func assignments(text string) func(yield func(key, value string) bool) {
	return func(yield func(key, value string) bool) {
		for line := range strings.Lines(text) {
			line, _, _ = strings.Cut(line, "#")
			key, value, _ := strings.Cut(line, "=")
			if value = strings.TrimSpace(value); value != "" && !yield(strings.TrimSpace(key), value) {
				return
			}
		}
	}
}

// firstLabel returns a host's name without its domain.
func firstLabel(host string) string {
	label, _, _ := strings.Cut(strings.ToLower(host), ".")
	return label
}
