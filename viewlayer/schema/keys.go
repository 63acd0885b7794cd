package schema

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"strings"
)

const keyPrefix = "schema/"

func vhostPrefix(vhost string) string { return keyPrefix + string([]byte{byte(len(vhost))}) + vhost }

// isHeadKey reports whether a key with keyPrefix is the headKey of a vhost.
func isHeadKey(key string) bool {
	rest := key[len(keyPrefix):]
	return rest[1+int(rest[0]):] == "n"
}

func number(n int) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }

// numberAtEnd reads the number that ends a key or a value.
func numberAtEnd[T string | []byte](s T) int {
	if len(s) < 4 {
		return 0
	}
	return int(binary.BigEndian.Uint32([]byte(s[len(s)-4:])))
}

func (v Vhost) headKey() string                   { return v.prefix + "n" }
func (v Vhost) schemaKey(id int) string           { return v.prefix + "i/" + number(id) }
func (v Vhost) guidKey(guid string) string        { return v.prefix + "g/" + guid }
func (v Vhost) digestPrefix(digest []byte) string { return v.prefix + "h/" + string(digest) }
func (v Vhost) deletedPrefix() string             { return v.prefix + "x/" }
func (v Vhost) versionsPrefix() string            { return v.prefix + "v/" }
func (v Vhost) subjectPrefix(s string) string     { return v.prefix + "v/" + s + "\x00" }
func (v Vhost) usesPrefix(id int) string          { return v.prefix + "u/" + number(id) }
func (v Vhost) settingsKey(s string) string       { return v.prefix + "c/" + s }
func (v Vhost) modeKey(s string) string           { return v.prefix + "m/" + s }

func (v Vhost) referrersPrefix(subject string, version int) string {
	return v.prefix + "r/" + subject + "\x00" + number(version)
}

func (x Version) place() string { return x.Subject + "\x00" + number(x.Number) }

func (x Version) encode() []byte {
	if x.Deleted {
		return []byte("d" + number(x.ID))
	}
	return []byte("l" + number(x.ID))
}

func decodeVersion(place string, value []byte) Version {
	subject, _, _ := strings.Cut(place, "\x00")
	return Version{Subject: subject, Number: numberAtEnd(place), ID: numberAtEnd(value), Deleted: bytes.HasPrefix(value, []byte("d"))}
}

// details holds a schema's stored fields other than its text.
type details struct {
	Type       Type            `json:"type"`
	GUID       string          `json:"guid"`
	Digest     []byte          `json:"digest"`
	References []Reference     `json:"references,omitempty"`
	Metadata   json.RawMessage `json:"metadata,omitempty"`
	RuleSet    json.RawMessage `json:"ruleSet,omitempty"`
}

func (s *Schema) encode() ([]byte, error) {
	head, err := json.Marshal(details{s.Type, s.GUID, s.digest, s.References, s.Metadata, s.RuleSet})
	return append(append(head, '\n'), s.Text...), err
}

func decodeSchema(id int, value []byte) (*Schema, error) {
	head, text, _ := bytes.Cut(value, []byte("\n"))
	var d details
	err := json.Unmarshal(head, &d)
	return &Schema{
		ID: id, GUID: d.GUID, Type: d.Type, Text: string(text), References: d.References, Metadata: d.Metadata, RuleSet: d.RuleSet, digest: d.Digest,
	}, err
}
