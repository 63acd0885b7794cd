package schema

import (
	"encoding/json"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// UnappliedRule returns the name of a rule of a data contract that a topic's messages should pass,
// and that the broker does not run. It looks at the version against which bare bodies are checked.
func (v Vhost) UnappliedRule(rule *topic.SchemaRule) (name string, exists bool) {
	if rule == nil || rule.Subject == "" {
		return "", false
	}
	x, err := v.Version(rule.Subject, bareVersion(rule), false)
	if err != nil {
		return "", false
	}
	s, err := v.Schema(x.ID)
	if err != nil || s.RuleSet == nil {
		return "", false
	}
	// Migration rules, and those with the mode READ, concern only consumers.
	var set struct {
		DomainRules, EncodingRules []struct {
			Name, Mode string
			Disabled   bool
		}
	}
	json.Unmarshal(s.RuleSet, &set) // a part of the wrong type is no rule that a serializer could run
	for _, r := range append(set.DomainRules, set.EncodingRules...) {
		if !r.Disabled && r.Mode != "READ" {
			return r.Name, true
		}
	}
	return "", false
}
