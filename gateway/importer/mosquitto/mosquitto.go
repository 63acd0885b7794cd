// Package mosquitto imports users, ACLs and retained messages from Mosquitto
// (docs/migrate/from-mosquitto.md). It does not import sessions.
//
// Start with Mosquitto.Run. retained.go copies the messages, and counts.go verifies that none was
// dropped in transit.
package mosquitto

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/auth/mosquitto"
	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Mosquitto imports a password file, an ACL file, and the retained messages of a running broker.
type Mosquitto struct {
	*importer.Job
	Vhost          string
	Passwords, ACL []byte // the files' content; nil if a file is not given
	// DynamicSecurity is the file of Mosquitto's plugin, which replaces the other two files.
	DynamicSecurity []byte
	Config          []byte // mosquitto.conf, for its bridges

	Address        string      // HOST:PORT; empty if no messages are imported
	TLS            *tls.Config // may be nil
	User, Password string
	Filters        []string

	closed map[string]bool // the node's topics that MQTT rules alone do not grant access to
}

// Run performs the import. It may return both a summary and an error.
func (m *Mosquitto) Run(ctx context.Context) (rows importer.Summary, err error) {
	// Both files are checked first, so that a wrong line changes nothing. Large ones take long.
	var users int
	var acl access.MQTTACL
	err = importer.Abandonable(ctx.Done(), func() (err error) {
		if err = m.translateDynamicSecurity(); err == nil {
			users, acl, err = m.checkFiles()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	bridges, err := m.readBridges()
	if err != nil {
		return nil, err
	}
	if _, err := m.States(ctx, m.Vhost); err != nil {
		return nil, err
	}
	if err := m.findClosed(ctx); err != nil {
		return nil, err
	}
	rules := 0
	for _, own := range acl {
		rules += len(own)
		for _, rule := range own {
			if rule.Access != access.MQTTDeny {
				m.warnIfClosed(rule.Filter)
			}
		}
	}
	if m.Passwords != nil {
		if err := m.compareUsers(ctx); err != nil {
			return nil, err
		}
	}
	rows = importer.Summary{{"WHAT", "AT SOURCE", "IMPORTED"}}
	// Import the files last, because they can change the importing user's permissions.
	if m.Address != "" {
		c := retainedCopy{Mosquitto: m, seed: maphash.MakeSeed(), atSource: map[uint64]bool{}}
		if err := c.run(ctx); err != nil {
			return nil, err
		}
		rows = append(rows, []any{"retained messages", c.read, m.Done.Load()})
	}
	if m.Config != nil {
		imported, err := m.sendBridges(ctx, bridges)
		if err != nil {
			return rows, err
		}
		rows = append(rows, []any{"bridges", int64(len(bridges)), imported})
	}
	for _, file := range []struct {
		what, method, path string
		text               []byte
		entries            int
	}{
		{"rules", http.MethodPut, "mosquitto-acl/" + url.PathEscape(m.Vhost), m.ACL, rules},
		{"users", http.MethodPost, "mosquitto-users", m.Passwords, users},
	} {
		if file.text == nil {
			continue
		}
		imported, err := m.sendFile(ctx, file.method, file.path, file.text)
		if err != nil {
			return rows, err
		}
		rows = append(rows, []any{file.what, int64(file.entries), imported})
	}
	return rows, nil
}

// translateDynamicSecurity converts the plugin's file to a password file and an ACL file.
func (m *Mosquitto) translateDynamicSecurity() error {
	if m.DynamicSecurity == nil {
		return nil
	}
	files, err := mosquitto.TranslateDynamicSecurity(m.DynamicSecurity)
	if err != nil {
		return fmt.Errorf("the file of dynamic security: %w", err)
	}
	m.Passwords, m.ACL = files.Passwords, files.ACL
	m.WarnAll(files.Warnings)
	for _, left := range files.Left {
		m.Leave(left.What, errors.New(left.Why))
	}
	return nil
}

func (m *Mosquitto) checkFiles() (users int, acl access.MQTTACL, err error) {
	passwords, err := mosquitto.ParsePasswords(m.Passwords)
	if m.Passwords != nil && err != nil {
		return 0, nil, fmt.Errorf("the password file: %w", err)
	}
	if m.ACL != nil {
		var warnings []string
		if acl, warnings, err = mosquitto.ParseACL(m.ACL); err != nil {
			return 0, nil, fmt.Errorf("the ACL file: %w", err)
		}
		m.WarnAll(warnings)
	} else if m.Passwords != nil {
		m.WarnOnce("the users get no permissions without -acl; a file with the lines `pattern readwrite #` and `pattern readwrite $SYS/#` allows what Mosquitto does without one")
	}
	for _, name := range slices.Sorted(maps.Keys(acl)) {
		if _, has := passwords[name]; !has && len(acl[name]) > 0 && m.Passwords != nil && (&access.User{Name: name}).Check() == nil {
			m.WarnOnce("the user %q has rules, and is not in the password file", name)
		}
	}
	return len(passwords), acl, nil
}

func (m *Mosquitto) findClosed(ctx context.Context) error {
	var topics []struct {
		Name, Kind string
		Settings   map[string]string
	}
	err := m.Get(ctx, "/api/polylog/topics/"+url.PathEscape(m.Vhost), &topics)
	m.closed = map[string]bool{}
	for _, t := range topics {
		setting := t.Settings[topic.ConfigMQTT]
		m.closed[t.Name] = setting == "false" || setting == "" && t.Kind != "implicit topic"
	}
	return importer.IgnoreNotFound(err)
}

// warnIfClosed warns if the log topic behind an MQTT topic or filter would deny the devices access.
func (m *Mosquitto) warnIfClosed(filter string) {
	if level, _, _ := strings.Cut(filter, "/"); m.closed[level] {
		m.WarnOnce("the topic %q exists here without %s=true, so it REFUSES devices that have only Mosquitto's rules; "+
			"if it is meant for them, set that with `polylog topic set`", level, topic.ConfigMQTT)
	}
}

// compareUsers lists the users of an earlier password file that this file lacks. It also returns
// the import's warnings for a dry run, which cannot call the import route because an older broker
// would ignore the dry-run flag.
func (m *Mosquitto) compareUsers(ctx context.Context) error {
	passwords, err := mosquitto.ParsePasswords(m.Passwords)
	if err != nil {
		return err
	}
	text, err := m.Call(ctx, http.MethodGet, "/api/users", nil)
	if err != nil {
		return err
	}
	var users []struct {
		Name      string
		Tags      []string
		Hash      string `json:"password_hash"`
		Algorithm string `json:"hashing_algorithm"`
		Polylog   struct {
			InSettings bool `json:"in_settings"`
		}
	}
	if err := json.Unmarshal(text, &users); err != nil {
		return err
	}
	var removed []string
	for _, u := range users {
		if password, inFile := passwords[u.Name]; !inFile && u.Algorithm == auth.Mosquitto {
			removed = append(removed, strconv.Quote(u.Name))
		} else if inFile && m.DryRun {
			known := access.User{Name: u.Name, Tags: u.Tags, Hash: u.Hash, Algorithm: u.Algorithm, Fixed: u.Polylog.InSettings}
			if _, warning := mosquitto.Clash(known, password); warning != "" {
				m.WarnAll([]string{warning})
			}
		}
	}
	m.WarnOfOnlyHere("users", removed)
	return m.WarnOfAnonymousClients(ctx)
}

func (m *Mosquitto) sendFile(ctx context.Context, method, path string, file []byte) (imported int64, err error) {
	if m.DryRun {
		return 0, nil
	}
	text, err := m.Call(ctx, method, "/api/polylog/"+path, file)
	if err != nil {
		return 0, err
	}
	var answer struct {
		Imported int64
		Warnings []string
		// FileWarnings omits the warning about unknown users. It is nil in a response from 0.3.0.
		FileWarnings []string `json:"file_warnings"`
	}
	err = json.Unmarshal(text, &answer)
	// The rules are imported before their users, so checkFiles reports unknown users instead.
	if m.Passwords != nil && answer.FileWarnings != nil {
		answer.Warnings = answer.FileWarnings
	}
	m.WarnAll(answer.Warnings)
	return answer.Imported, err
}

// connect starts a session that ends with its connection. A later failure is passed to lost.
func (m *Mosquitto) connect(ctx context.Context, received func(*paho.Publish), lost func(error)) (_ *paho.Client, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("connecting to %s by MQTT 5: %w", m.Address, err)
		}
	}()
	conn, err := importer.Dial(ctx, m.Address, m.TLS)
	if err != nil {
		return nil, err
	}
	client := paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(conn), OnClientError: lost,
		PacketTimeout: 24 * time.Hour, // a SUBACK waits behind all retained messages, so the caller watches for silence
		OnServerDisconnect: func(d *paho.Disconnect) {
			lost(fmt.Errorf("the source has disconnected with the code %#x", d.ReasonCode))
		},
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) {
			received(r.Packet)
			return true, nil
		}},
	})
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	// Mosquitto drops what exceeds the client's receive maximum by more than max_queued_messages.
	ack, err := client.Connect(ctx, &paho.Connect{
		ClientID: "polylog-" + rand.Text()[:12], CleanStart: true, KeepAlive: 300,
		Properties: &paho.ConnectProperties{ReceiveMaximum: new(uint16(math.MaxUint16)), RequestProblemInfo: true},
		Username:   m.User, UsernameFlag: m.User != "", Password: []byte(m.Password), PasswordFlag: m.User != "",
	})
	if err != nil && ack != nil {
		err = errors.New((&packets.Connack{ReasonCode: ack.ReasonCode}).Reason())
	}
	return client, err
}

func disconnect(client *paho.Client) {
	client.Disconnect(&paho.Disconnect{}) // the session ends in any case
}
