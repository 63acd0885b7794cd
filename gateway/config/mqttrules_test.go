package config

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/session"
)

func loadRules(text string) (*Config, error) {
	return Load("", nil, []Override{{"mqtt.rules", text, "--set"}})
}

func TestMQTTRulesAreReadAndPrinted(t *testing.T) {
	t.Parallel()
	c, err := loadRules(`[{filter: "+/telemetry", topic: telemetry, key: 1}, {filter: "#", topic: rest}]`)
	if err != nil {
		t.Fatal(err)
	}
	var printed bytes.Buffer
	c.Users = nil // hashing a password is slow
	if err := c.Write(&printed); err != nil {
		t.Fatal(err)
	}
	want := []session.Rule{{Filter: "+/telemetry", Topic: "telemetry", Key: 1}, {Filter: "#", Topic: "rest"}}
	if got := load(t, writeFile(t, printed.String()), nil).MQTT.Rules; !slices.Equal(got, want) {
		t.Errorf("got %+v from\n%s", got, &printed)
	}
}

func TestBadMQTTRuleIsNamed(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{filter: a, topic: b}`:                                  "not a list",
		`[a]`:                                                    "a rule needs a filter and a topic",
		`[{filter: a}]`:                                          "a rule needs a filter and a topic",
		`[{filter: , topic: b}]`:                                 "put a filter in quotes",
		`[{fliter: a, topic: b}]`:                                `did you mean "filter"?`,
		`[{filter: a, topic: b, topic: c}]`:                      "topic is set a second time",
		`[{filter: "a#", topic: b}]`:                             `rule 1: filter "a#" is not a topic filter`,
		`[{filter: $share/g/a, topic: b}]`:                       "without $share",
		`[{filter: a, topic: b/c}]`:                              `topic "b/c" must have`,
		`[{filter: a, topic: __claims}]`:                         `topic "__claims" must have`,
		`[{filter: a, topic: mqtt.other}]`:                       "is internal to the broker",
		`[{filter: a, topic: b, key: 0}]`:                        `key is "0"`,
		`[{filter: a, topic: b, key: id}]`:                       `key is "id"`,
		`[{filter: a/+, topic: b, key: 3}]`:                      "has the levels 1 to 2",
		`[{filter: a/+, topic: b}, {filter: a/x, topic: other}]`: `rule 2 ("a/x") never applies`,
	} {
		if _, err := loadRules(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}
