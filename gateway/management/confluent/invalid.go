package confluent

import (
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Invalid describes the messages that failed a topic's schema check on one node.
type Invalid struct {
	Subject  string           `json:"subject"` // empty if the topic checks no values
	Aside    string           `json:"diverts_to"`
	Refused  int64            `json:"refused"`
	Diverted int64            `json:"diverted"`
	Counted  int64            `json:"counted"`
	Recent   []InvalidMessage `json:"recent"` // the newest first
	Since    int64            `json:"counted_since_ms"`
}

type InvalidMessage struct {
	Time      int64         `json:"time_ms"`
	Outcome   topic.Outcome `json:"outcome"`
	Reason    string        `json:"reason"`
	Beginning []byte        `json:"beginning"` // the start of the body, in base64
	Bytes     int           `json:"body_bytes"`
}

func listInvalid(c *call) (any, error) {
	name := c.path["topic"]
	if err := c.principal.Allow(access.Read, access.FindQueue(c.Topics, c.principal.Vhost(), name)); err != nil {
		return nil, err
	}
	t, err := c.Topics.Find(c.principal.Vhost(), name)
	if err != nil {
		return nil, httpcall.Refuse(http.StatusNotFound, "%w", err)
	} else if t.Owner != "" {
		return nil, httpcall.Refuse(http.StatusForbidden, "'%s' is an exclusive queue", t.Name)
	}
	tally := c.Schemas.TallyOf(t)
	answer := Invalid{Refused: tally.Counts[topic.Refused], Diverted: tally.Counts[topic.Diverted], Counted: tally.Counts[topic.Counted], Recent: []InvalidMessage{}}
	answer.Since = c.CountedSince(t)
	if rule := t.SchemaRule(); rule != nil {
		answer.Subject, answer.Aside = rule.Subject, rule.Aside
	}
	for _, m := range slices.Backward(tally.Recent) {
		answer.Recent = append(answer.Recent, InvalidMessage{m.At.UnixMilli(), m.Outcome, m.Reason, m.Beginning, m.Bytes})
	}
	return answer, nil
}
