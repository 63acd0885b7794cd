package topic

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// Names of the settings that validate a topic's records against a schema.
const (
	ConfigSchemaValidation = "schema.validation"
	ConfigSchemaSubject    = "schema.subject"
	ConfigSchemaInvalid    = "schema.invalid"
	ConfigSchemaStamp      = "schema.stamp"
	ConfigSchemaVersion    = "schema.version"
	ConfigSchemaFormats    = "schema.formats"

	configValueValidation = "confluent.value.schema.validation"
	configKeyValidation   = "confluent.key.schema.validation"
	configValueStrategy   = "confluent.value.subject.name.strategy"
	configKeyStrategy     = "confluent.key.subject.name.strategy"

	topicNameStrategy = "io.confluent.kafka.serializers.subject.TopicNameStrategy"
	divertPrefix      = "divert:"
)

var strategies = Values{String, topicNameStrategy + ", because a topic has one subject", func(v string) (string, bool) {
	return topicNameStrategy, v == topicNameStrategy || v == "TopicNameStrategy"
}}

var schemaSettings = []Setting{
	{
		Name: ConfigSchemaValidation, Values: oneOf("none", "id", "payload"), Default: "none",
		About: "Whether each value must reference a version of the topic's subject (id), or must also match that schema (payload).",
	},
	{
		Name: ConfigSchemaSubject, Values: matching("the name of a subject", `[^\x00-\x1f\x7f]+`),
		About: "The schema subject for record values. Defaults to TOPIC-value.",
	},
	{
		Name: ConfigSchemaInvalid, Values: matching("refuse, count or divert:TOPIC", `refuse|count|divert:[^\s\x00-\x1f][^\x00-\x1f]*`),
		About: "Whether an invalid message is rejected, only counted, or diverted to another topic.",
	},
	{
		Name: ConfigSchemaStamp, Values: booleans, Default: "false",
		About: "Whether AMQP and MQTT messages without a schema ID get the header that Confluent's deserializers read.",
	},
	{
		Name: ConfigSchemaVersion, Values: matching("latest or the number of a version", `latest|[1-9][0-9]{0,8}`), Default: "latest",
		About: "The subject version used to validate, stamp and display messages without a schema ID.",
	},
	{Name: ConfigSchemaFormats, Values: booleans, Default: "true", About: "Whether JSON Schema's format keyword is validated."},
	{Name: configValueValidation, Values: booleans, Default: "false", About: "Confluent's name for schema.validation=id."},
	{Name: configKeyValidation, Values: booleans, Default: "false", About: "Whether each key must reference a version of the subject TOPIC-key."},
	{Name: configValueStrategy, Values: strategies, Default: topicNameStrategy, About: "The subject name strategy for values. Only the default is supported."},
	{Name: configKeyStrategy, Values: strategies, Default: topicNameStrategy, About: "The subject name strategy for keys. Only the default is supported."},
}

// IsSchemaSetting reports whether a setting concerns schemas.
func IsSchemaSetting(name string) bool {
	return strings.HasPrefix(name, "schema.") || strings.HasPrefix(name, "confluent.")
}

// SchemaRule is what a topic's settings require of its records. It is immutable.
type SchemaRule struct {
	Subject    string // the subject for values; empty if they are not checked
	KeySubject string // the subject for keys; empty if they are not checked
	Payloads   bool   // a value must be valid under its schema, and not only name it
	Stamps     bool
	Counts     bool // an invalid record is counted, but still stored
	Diverts    bool // an invalid record is stored in Aside, whoever sent it
	Refuses    bool // schema.invalid asks for refusal explicitly, so it also applies to MQTT 3
	// Aside is the topic for diverted messages, and for those whose sender cannot be refused.
	Aside string
	// Version is the version of Subject for the values that name no schema, or 0 for the newest.
	Version        int
	IgnoresFormats bool // the keyword "format" of a JSON Schema is not checked
}

// DivertTarget returns the topic that a configuration's schema.invalid names, or "".
func DivertTarget(config map[string]string) string {
	if target, ok := strings.CutPrefix(config[ConfigSchemaInvalid], divertPrefix); ok {
		return target
	}
	return ""
}

// checkDivertTarget returns a *ConfigError if a topic would divert its schema violations to itself.
func checkDivertTarget(name string, config map[string]string) error {
	if name != "" && DivertTarget(config) == name {
		return &ConfigError{ConfigSchemaInvalid, config[ConfigSchemaInvalid], "a topic cannot divert to itself; name another topic, or use count"}
	}
	return nil
}

func (t *Topic) readSchemaRule() *SchemaRule {
	validation, invalid := t.Config[ConfigSchemaValidation], t.Config[ConfigSchemaInvalid]
	values := validation == "id" || validation == "payload" || t.Config[configValueValidation] == "true"
	keys := t.Config[configKeyValidation] == "true"
	if !values && !keys {
		return nil
	}
	target := DivertTarget(t.Config)
	r := &SchemaRule{
		Payloads: validation == "payload", Stamps: t.Config[ConfigSchemaStamp] == "true",
		Counts: invalid == "count", Refuses: invalid == "refuse", Diverts: target != "", Aside: cmp.Or(target, t.Name+DivertSuffix),
	}
	r.Version, _ = strconv.Atoi(t.Config[ConfigSchemaVersion]) // latest becomes 0
	r.IgnoresFormats = t.Config[ConfigSchemaFormats] == "false"
	if values {
		r.Subject = cmp.Or(t.Config[ConfigSchemaSubject], t.Name+"-value")
	}
	if keys {
		r.KeySubject = t.Name + "-key"
	}
	return r
}

// SchemaRule returns the rule of the topic's latest version, or nil if its records are not checked.
func (t *Topic) SchemaRule() *SchemaRule { return t.Latest().schema }

// DivertSuffix follows a topic's name in that of the default target for its invalid messages.
const DivertSuffix = "-invalid"

// DivertedFrom reports whether t gets or has got another topic's invalid messages only because of
// its name. Such a topic is closed to MQTT from its first diverted message on. from is nil if the
// other topic was deleted.
func (t *Topic) DivertedFrom() (from *Topic, is bool) {
	name, isNamed := strings.CutSuffix(t.Name, DivertSuffix)
	if !isNamed || t.Catalog() == nil {
		return nil, false
	}
	from, _ = t.Catalog().Find(t.Namespace, name) // without the topic, its name decides
	if from != nil && from.schema != nil && from.schema.Aside == t.Name {
		return from, !from.schema.Diverts
	}
	return from, t.Config[ConfigMQTT] == "false"
}

// WhyNoDiversion says why the rule's invalid messages cannot go to its target, or returns "".
// Unless a reader has chosen that target, its owner must not pass the messages on.
func (r *SchemaRule) WhyNoDiversion(target *Topic) string {
	arguments, _, _ := message.ParseTable(target.Arguments) // a topic has none
	if _, hasExchange := arguments.Get("x-dead-letter-exchange"); !r.Diverts && (hasExchange || target.IsRouted()) {
		return "has a dead-letter exchange or " + ConfigRouteExchange
	}
	return target.WhyNoViolations()
}

// Contents are the parts of a record that schemas apply to.
type Contents struct {
	Key, Value     []byte // nil means null
	KeyID, ValueID []byte // the headers that name their schemas; nil if there is none
}

// The headers in which Confluent's serializers can name the schemas of a record.
const (
	HeaderKeySchema   = "__key_schema_id"
	HeaderValueSchema = "__value_schema_id"
)

// NoteHeader records a header if it names a schema. Deserializers differ in which of two such
// headers they read, so two different values count as malformed.
func (c *Contents) NoteHeader(name, value []byte) {
	var id *[]byte
	switch string(name) {
	case HeaderKeySchema:
		id = &c.KeyID
	case HeaderValueSchema:
		id = &c.ValueID
	default:
		return
	}
	if value == nil || *id != nil && string(*id) != string(value) {
		value = []byte{}
	}
	*id = value
}

// SchemaCheck validates a record against a rule. The error is a *ViolationError, or the store's. If
// the record needs a schema ID header and may get one, the result is the value of its
// HeaderValueSchema. A SchemaCheck is used by one goroutine, for the records of one transaction.
type SchemaCheck func(c Contents, mayStamp bool) (stamp []byte, err error)

// ViolationError describes a record's schema violation.
type ViolationError struct {
	Reason string
	IsSlow bool // the check timed out, so the sender's further records should not be checked
}

func (e *ViolationError) Error() string { return e.Reason }

// Outcome is what happened to a message that violated a schema.
type Outcome string

// The outcomes.
const (
	Refused  Outcome = "refused"
	Diverted Outcome = "diverted"
	Counted  Outcome = "counted"
)

// Violation is a schema violation: a message that is invalid under its topic's schema.
type Violation struct {
	Topic     *Topic
	Outcome   Outcome
	Reason    string
	Beginning []byte // the start of the body
	Bytes     int
}

// NewViolation returns a schema violation that shares no memory with the body.
func NewViolation(t *Topic, outcome Outcome, why error, body []byte) Violation {
	const kept = 256
	return Violation{t, outcome, why.Error(), append([]byte{}, body[:min(len(body), kept)]...), len(body)}
}

// Schemas is the view that knows the schemas. Its methods may be called from any goroutine.
type Schemas interface {
	Check(namespace string, r *SchemaRule) SchemaCheck
	Note(Violation)
}

// AttachSchemas sets the registry that validates the topics' records. Call it before publishing.
func (c *Catalog) AttachSchemas(s Schemas) { c.schemas = s }

// Catalog returns the catalog that has read the topic, or nil.
func (t *Topic) Catalog() *Catalog {
	if t.versions == nil {
		return nil
	}
	return t.versions.catalog
}

// Schemas returns the view that checks the topic's records. Without one, no record is valid.
func (t *Topic) Schemas() Schemas {
	if c := t.Catalog(); c != nil && c.schemas != nil {
		return c.schemas
	}
	return noSchemas{}
}

type noSchemas struct{}

func (noSchemas) Note(Violation) {}

func (noSchemas) Check(string, *SchemaRule) SchemaCheck {
	return func(Contents, bool) ([]byte, error) {
		return nil, &ViolationError{Reason: "this broker has no schema registry"}
	}
}

// WhyNoViolations says why the topic cannot accept the schema violations that another topic
// diverts, or returns "".
func (t *Topic) WhyNoViolations() string {
	switch {
	case t.IsReadOnly():
		return "is internal"
	case t.Importing:
		return "is being imported"
	case t.SchemaRule() != nil:
		return "has a schema itself"
	case t.captures:
		return "is a capture topic"
	}
	return ""
}
