package config

import (
	"fmt"
	"hash/crc32"
	"strconv"

	"go.yaml.in/yaml/v4"

	"github.com/polylog-broker/polylog/viewlayer/session"
)

// mqttRules is the list of rules that choose the log's topic for MQTT publishes.
type mqttRules struct{ to *[]session.Rule }

// wholeTopic is the value of a rule's key that stands for the whole MQTT topic.
const wholeTopic = "topic"

func (v mqttRules) parse(string) error { panic("rules must be parsed as YAML") }

// text returns a short form of the rules, because cluster nodes send it to each other for
// comparison.
func (v mqttRules) text() string {
	if len(*v.to) == 0 {
		return "[]"
	}
	return fmt.Sprintf("%d rules with the checksum %08x", len(*v.to), crc32.ChecksumIEEE(fmt.Appendf(nil, "%#v", *v.to)))
}

func (v mqttRules) allowed() string {
	return fmt.Sprintf(`a list of at most %d rules like {filter: "+/telemetry", topic: telemetry, key: 1}`, session.RulesMax)
}

func (v mqttRules) check() error {
	rules := *v.to
	if len(rules) > session.RulesMax {
		return fmt.Errorf("too many rules (%d)", len(rules))
	}
	for i, r := range rules {
		if err := r.Check(); err != nil {
			return fmt.Errorf("rule %d: %w", i+1, err)
		}
		for j, earlier := range rules[:i] {
			if earlier.Covers(r) {
				return fmt.Errorf("rule %d (%q) never applies, because rule %d (%q) matches first",
					i+1, r.Filter, j+1, earlier.Filter)
			}
		}
	}
	return nil
}

func (v mqttRules) parseNode(n *yaml.Node, file string) error {
	if n.Kind != yaml.SequenceNode {
		return fmt.Errorf("%s: not a list", at(file, n.Line))
	}
	var rules []session.Rule
	for _, e := range n.Content {
		r, err := parseRule(e)
		if err != nil {
			return fmt.Errorf("%s: %w", at(file, e.Line), err)
		}
		rules = append(rules, r)
	}
	*v.to = rules
	return nil
}

func parseRule(n *yaml.Node) (r session.Rule, err error) {
	seen := map[string]bool{}
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		name, value := n.Content[i].Value, n.Content[i+1]
		switch {
		case name != "filter" && name != "topic" && name != "key":
			return r, fmt.Errorf("unknown key %q of a rule%s", name, hint(name, []string{"filter", "topic", "key"}))
		case seen[name]:
			return r, fmt.Errorf("%s is set a second time", name)
		case value.Kind != yaml.ScalarNode || isNull(value):
			return r, fmt.Errorf("%s needs one value (put a filter in quotes, since # begins a comment)", name)
		case name == "filter":
			r.Filter = value.Value
		case name == "topic":
			r.Topic = value.Value
		case value.Value != wholeTopic:
			if r.Key, err = strconv.Atoi(value.Value); err != nil || r.Key < 1 {
				return r, fmt.Errorf("key is %q, but must be a topic level number (starting at 1) or %q", value.Value, wholeTopic)
			}
		}
		seen[name] = true
	}
	if !seen["filter"] || !seen["topic"] {
		return r, fmt.Errorf("a rule needs a filter and a topic")
	}
	return r, nil
}

func (v mqttRules) write(w *writer, indent int) {
	if len(*v.to) == 0 {
		w.b.WriteString(" []\n")
		return
	}
	w.b.WriteByte('\n')
	for _, r := range *v.to {
		key := wholeTopic
		if r.Key > 0 {
			key = strconv.Itoa(r.Key)
		}
		w.line(indent, "- {filter: %s, topic: %s, key: %s}", scalar(r.Filter), scalar(r.Topic), key)
	}
}
