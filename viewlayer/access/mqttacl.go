package access

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/internal/mqttfilter"
)

// Limits of a vhost's MQTT rules. One transaction replaces them, and each principal is one row.
const (
	mqttPrincipalsMax = 30_000
	mqttFilterMax     = 4096
	mqttRowBytesMax   = 512 << 10
	mqttPatternsMax   = 1000 // each connection has a copy, with its names filled in
)

// MQTTAccess is what an MQTTRule says of its topics.
type MQTTAccess string

// The values are the words of Mosquitto's ACL file.
const (
	MQTTRead      MQTTAccess = "read"
	MQTTWrite     MQTTAccess = "write"
	MQTTReadWrite MQTTAccess = "readwrite"
	MQTTDeny      MQTTAccess = "deny"
)

// rights returns the rights on MQTTExchange that the access gives.
func (a MQTTAccess) rights() Right {
	switch a {
	case MQTTRead:
		return Read
	case MQTTWrite:
		return Publish
	case MQTTReadWrite:
		return Read | Publish
	}
	return 0
}

// MQTTRule is a line of Mosquitto's ACL file.
type MQTTRule struct {
	Access MQTTAccess `json:"access"`
	Filter string     `json:"filter"`
}

// Check reports what would keep the rule out of the table. The error is an *InvalidError.
func (r MQTTRule) Check() error {
	switch {
	case r.Access != MQTTDeny && r.Access.rights() == 0:
		return invalid("the access %s is none of read, write, readwrite and deny", quote(string(r.Access)))
	case len(r.Filter) > mqttFilterMax:
		return invalid("the topic has %d bytes, at most %d are allowed", len(r.Filter), mqttFilterMax)
	case !utf8.ValidString(r.Filter) || !mqttfilter.IsValid(r.Filter):
		return invalid("%s is not a valid topic filter: a wildcard must be a whole level, and # must be the last level", quote(r.Filter))
	}
	return nil
}

// MQTTACL is Mosquitto's view of a vhost: the rules of an ACL file, by principal. The rules of
// Everyone are the file's patterns, in which %u stands for the user and %c for the client id.
type MQTTACL map[string][]MQTTRule

// mqttRow holds the rules of one principal. A row without rules still limits its principal.
type mqttRow struct {
	Principal string     `json:"principal"`
	Vhost     string     `json:"vhost"`
	Rules     []MQTTRule `json:"rules,omitempty"`

	indexed mqttRules
}

func (m *mqttRow) holder() holder { return holder{m.Principal, m.Vhost} }
func (m *mqttRow) key() string    { return rowKey(mqttPrefix, m.Principal, m.Vhost) }

func (m *mqttRow) prepare() error {
	for _, r := range m.Rules {
		if err := r.Check(); err != nil {
			return err
		}
	}
	m.indexed = indexMQTTRules(m.Rules)
	return checkName("user", m.Principal)
}

func (m *mqttRow) index(g *grants, add bool) {
	g.mqtt = nil
	if add {
		g.mqtt = m
	}
}

// rows checks the ACL and returns its rows.
func (acl MQTTACL) rows(vhost string) (rows []*mqttRow, _ error) {
	switch {
	case len(acl) > mqttPrincipalsMax:
		return nil, invalid("the rules name %d users, at most %d are allowed; a pattern with %%u covers any number",
			len(acl), mqttPrincipalsMax)
	case len(acl[Everyone]) > mqttPatternsMax:
		return nil, invalid("there are %d patterns, at most %d are allowed", len(acl[Everyone]), mqttPatternsMax)
	}
	for _, principal := range sortedKeys(acl) {
		row := &mqttRow{Principal: principal, Vhost: vhost, Rules: acl[principal]}
		if err := row.prepare(); err != nil {
			return nil, err
		}
		if size := len(encode(row)); size > mqttRowBytesMax {
			return nil, invalid("the rules of %s take %d bytes, at most %d are allowed", quote(principal), size, mqttRowBytesMax)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// MQTTACL returns the MQTT rules of a vhost. The caller must not change their slices.
func (t *Table) MQTTACL(vhost string) (acl MQTTACL) {
	t.read(func(r *rows) { acl = r.mqttACL(vhost) })
	return acl
}

func (r *rows) mqttACL(vhost string) MQTTACL {
	acl := MQTTACL{}
	for principal := range r.held {
		if row := r.of(principal, vhost).mqtt; row != nil {
			acl[principal] = row.Rules
		}
	}
	return acl
}

// SetMQTTACL replaces all MQTT rules of a vhost. As in Mosquitto, their users need not exist. An
// empty ACL removes the rules.
func (t *Table) SetMQTTACL(ctx context.Context, by, vhost string, acl MQTTACL) error {
	rows, err := acl.rows(vhost)
	if err != nil {
		return err
	}
	return t.change(ctx, by, func(e *edit) error {
		if !t.hasVhost(e.rows, vhost) {
			return &NotFoundError{"vhost", vhost}
		}
		stale := e.rows.mqttACL(vhost)
		for _, row := range rows {
			if old, had := stale[row.Principal]; !had || !slices.Equal(old, row.Rules) {
				e.put(row.key(), row)
			}
			delete(stale, row.Principal)
		}
		for principal := range stale {
			e.remove(rowKey(mqttPrefix, principal, vhost))
		}
		e.say("mqtt-rules.set", vhost, "", "replaced the MQTT rules of vhost %s: added or changed for %d principals, removed for %d",
			quote(vhost), len(e.values)-len(stale), len(stale))
		return nil
	})
}
