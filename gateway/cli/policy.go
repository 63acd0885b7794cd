package cli

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func policyCommand() Command {
	const tag = "policymaker, or administrator for an operator policy"
	return apiGroup("policy", "manage policies, and show a queue's effective settings", tag, func() []apiCall {
		return []apiCall{
			{name: "policy list", summary: "list policies", about: "Lists the policies or operator policies of a vhost.", define: listPolicies},
			{
				name: "policy set", arguments: "NAME PATTERN DEFINITION", summary: "set a policy for matching queues and exchanges",
				about: "PATTERN is an unanchored regular expression that matches names. DEFINITION is a JSON object or\n" +
					"comma-separated KEY=VALUE pairs: message-ttl=60000,dead-letter-exchange=dead. Only the matching policy\n" +
					"with the highest priority applies. Lowering max-length drops messages immediately.",
				define: guarded(setPolicy),
			},
			{name: "policy clear", arguments: "NAME", summary: "delete a policy", about: "Deletes a policy. Its queues and exchanges get the next matching one.", define: guarded(clearPolicy)},
			{
				name: "policy explain", arguments: "QUEUE", summary: "show a queue's effective settings and their sources",
				about: "Lists a queue's effective settings, each with its source and the values that it overrides.", define: explainQueue,
			},
		}
	})
}

func vhostFlag(fs *flag.FlagSet) *string {
	return fs.String("vhost", topic.DefaultNamespace, "the `VHOST`")
}

// policyPath adds the flags that select policies, and returns a function that builds the API path
// of one policy or all.
func policyPath(fs *flag.FlagSet) func(name ...string) string {
	vhost, operator := vhostFlag(fs), fs.Bool("operator", false, "select operator policies, which apply on top of regular policies and can only tighten limits")
	return func(name ...string) string {
		list := "policies"
		if *operator {
			list = "operator-policies"
		}
		return apiPath(append([]string{list, *vhost}, name...)...)
	}
}

func listPolicies(fs *flag.FlagSet) apiAction {
	type policy struct {
		Vhost      string          `json:"vhost"`
		Name       string          `json:"name"`
		Pattern    string          `json:"pattern"`
		ApplyTo    string          `json:"apply-to"`
		Priority   int64           `json:"priority"`
		Definition json.RawMessage `json:"definition"`
	}
	path := policyPath(fs)
	return listing(fs, func(*apiRequest) string { return path() }, []any{"POLICY", "PATTERN", "APPLIES TO", "PRIORITY", "DEFINITION"},
		func(p policy) []any {
			return []any{word(p.Name), word(p.Pattern), word(p.ApplyTo), p.Priority, string(p.Definition)}
		})
}

func setPolicy(fs *flag.FlagSet) apiAction {
	path, priority := policyPath(fs), fs.Int64("priority", 0, "the policy's priority `NUMBER`; the highest wins")
	applyTo := fs.String("apply-to", "all", "apply to this `KIND` of object: all, queues, classic_queues, quorum_queues, streams or exchanges")
	return func(r *apiRequest) error {
		definition, err := parseDefinition(r.arguments[2])
		if err != nil {
			return err
		}
		body := map[string]any{"pattern": r.arguments[1], "apply-to": *applyTo, "priority": *priority, "definition": definition}
		return r.change(http.MethodPut, path(r.arguments[0]), body, "set the policy "+word(r.arguments[0]))
	}
}

// parseDefinition parses KEY=VALUE pairs. The values stay strings, because the broker knows which
// ones are numbers.
func parseDefinition(text string) (any, error) {
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		if !json.Valid([]byte(text)) {
			return nil, errors.New("the definition is not valid JSON; the shell may have removed its quotes, and KEY=VALUE needs none")
		}
		return json.RawMessage(text), nil
	}
	definition := map[string]string{}
	for pair := range strings.SplitSeq(text, ",") {
		key, value, found := strings.Cut(pair, "=")
		if !found {
			return nil, fmt.Errorf("the definition must be a JSON object or KEY=VALUE, not %q", pair)
		}
		definition[strings.TrimSpace(key)] = value
	}
	return definition, nil
}

func clearPolicy(fs *flag.FlagSet) apiAction {
	path := policyPath(fs)
	return func(r *apiRequest) error {
		return r.change(http.MethodDelete, path(r.arguments[0]), nil, "cleared the policy "+word(r.arguments[0]))
	}
}

type choice struct {
	Value  json.RawMessage `json:"value"`
	Origin string          `json:"origin"`
	Policy string          `json:"policy,omitempty"`
}

func (c choice) from() string {
	origin := strings.ReplaceAll(c.Origin, "_", " ")
	if c.Policy != "" {
		return origin + " " + word(c.Policy)
	}
	return origin
}

func explainQueue(fs *flag.FlagSet) apiAction {
	type setting struct {
		Name string `json:"name"`
		choice
		Overrides []choice `json:"overrides,omitempty"`
	}
	vhost := vhostFlag(fs)
	return listing(fs, func(r *apiRequest) string { return apiPath("polylog", "settings", *vhost, r.arguments[0]) },
		[]any{"SETTING", "VALUE", "FROM", "OVERRIDES"}, func(s setting) []any {
			var overridden []string
			for _, c := range s.Overrides {
				overridden = append(overridden, fmt.Sprintf("%s (%s)", c.Value, c.from()))
			}
			return []any{word(s.Name), string(s.Value), s.from(), strings.Join(overridden, ", ")}
		})
}
