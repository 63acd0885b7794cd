package session

import "github.com/polylog-broker/polylog/viewlayer/internal/mqttfilter"

// The functions in this file match single patterns. trie.go matches a topic against many.

func isWildcard(level string) bool                  { return mqttfilter.IsWildcard(level) }
func matchesTopic(pattern string, name []byte) bool { return mqttfilter.Matches(pattern, name) }
func overlaps(a, b string) bool                     { return mqttfilter.Overlaps(a, b) }
func covers(wide, narrow string) bool               { return mqttfilter.Covers(wide, narrow) }
