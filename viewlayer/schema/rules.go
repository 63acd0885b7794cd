package schema

import (
	"encoding/json"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// UnappliedRule returns the name of a data contract rule that applies to a topic's messages but
// that the broker does not execute. It checks the version used for bodies without a marker.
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
	json.Unmarshal(s.RuleSet, &set) // a serializer could not run a rule of the wrong type either
	for _, r := range append(set.DomainRules, set.EncodingRules...) {
		if !r.Disabled && r.Mode != "READ" {
			return r.Name, true
		}
	}
	return "", false
}
