// Package importapi defines the request and response bodies for the routes under
// /api/polylog/imports. Package polylog serves the routes, and package importer calls them.
package importapi

import (
	"fmt"
	"hash/crc32"
	"net/http"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// BodyMax bounds a request. It has room for the largest batch, also in base64.
const BodyMax = 96 << 20

// IsTransient reports whether a request that failed with this HTTP status may succeed when it is
// repeated. A proxy in front of either broker can respond with 408 or 429.
func IsTransient(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
}

// Abilities say what a node does with the fields that an earlier release would ignore. It tells
// them when it opens a topic, or checks a queue.
type Abilities struct {
	KeepsSections bool `json:"keeps_sections,omitempty"` // see Messages.HasSections
}

// Topic asks for a topic to be imported. The answer is a State.
type Topic struct {
	Name       string            `json:"name"`
	Source     string            `json:"source"` // tells the topic from all others of its name
	Partitions int               `json:"partitions"`
	Settings   map[string]string `json:"settings,omitempty"`
	// Reset names the settings that an earlier run may have copied, and that the source lacks now.
	Reset []string `json:"reset,omitempty"`

	ReplicationFactor int `json:"replication_factor,omitempty"`
	// Explicit names the Settings that are the topic's own at the source. Defaults has the values that
	// the topic inherits there, including those that an explicit setting overrides.
	Explicit []string          `json:"explicit,omitempty"`
	Defaults map[string]string `json:"defaults,omitempty"`
	// ChecksVhost asks for the warning SharedVhost. The check reads all topics, so one request has it.
	ChecksVhost bool `json:"checks_vhost,omitempty"`
}

// SharedVhost returns the warning for a vhost that has both queues and topics from Kafka.
func SharedVhost(vhost string) string {
	return "vhost '" + vhost + "' has both queues and Kafka topics, and some Kafka tools delete every topic " +
		"that they do not manage: set kafka.protect_queues=true on all nodes"
}

// State says how far a topic is imported.
type State struct {
	Abilities
	Name     string   `json:"name"`
	Source   string   `json:"source"`
	Starts   []int64  `json:"starts"`  // the first record of each partition, or else its end
	Ends     []int64  `json:"ends"`    // the next offset of each partition
	Records  int64    `json:"records"` // that the topic has now
	Finished bool     `json:"finished"`
	Warnings []string `json:"warnings,omitempty"`

	// ID tells the topic from an earlier one of its name here. An earlier release sets neither field.
	ID      string `json:"id,omitempty"`
	Created int64  `json:"created_ms,omitempty"` // Unix time
	// Written has the time of the last record in each partition of a compacted topic, or 0. Only the
	// answer to a Topic has it, because it takes a read.
	Written []int64 `json:"written_ms,omitempty"`

	// Back has the positions of the partitions that flow back to Kafka, and nil for the others.
	Back []*Position `json:"back,omitempty"`
	// Heads are the present ends of a finished topic, whose Ends stay those of the import.
	Heads   []int64 `json:"heads,omitempty"`
	Deletes bool    `json:"deletes,omitempty"` // an acknowledgement can delete its record
}

// Piece is a run of offsets in one partition. The body of the route records is one line with a JSON
// list of pieces, and then the record batches of each.
type Piece struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
	Bytes     int    `json:"bytes"`
	// Before is the Checksum of the source's record at From-1, if the import has looked at it.
	Before *uint32 `json:"before,omitempty"`
}

// Checksum returns that of the value at an offset, or nil if the batches have no such record.
func Checksum(batches []record.Batch, offset int64) *uint32 {
	for _, b := range batches {
		if b.Control() || offset < b.BaseOffset() || offset > b.LastOffset() {
			continue
		}
		for it := b.Iter(new(record.Scratch)); it.Next(); {
			if it.Offset() == offset {
				return new(crc32.ChecksumIEEE(it.Record().Value))
			}
		}
	}
	return nil
}

// Offsets are what a group has committed in one topic.
type Offsets struct {
	Group   string   `json:"group"`
	Topic   string   `json:"topic"`
	Offsets []Offset `json:"offsets"`
}

// Offset is what a group has committed in one partition.
type Offset struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"`
}

// Refusals is the answer to a list of Offsets: the reason for each group that was passed over.
type Refusals map[string]string

// A group that has already migrated gets these refusals. Importers of all releases compare the
// texts, so they must not change.
const (
	HasMembers = "it has members here"
	IsFurther  = "it is further here than at the source, and was NOT set back; if it should be, use `polylog group reset`"
)

// ACLsCompared is the response of the route acls. It describes the node after the request.
type ACLsCompared struct {
	Warnings     []string `json:"warnings"`
	UnknownUsers []string `json:"unknown_users,omitempty"` // principals of the request
	// Refusing has the request's allows that the node lacks, and the denies that only the node has.
	Refusing []access.ACL `json:"refusing,omitempty"`
}

// Finish asks to open a topic to all writers. If Ends is set, the topic must end there.
type Finish struct {
	Name string  `json:"name"`
	Ends []int64 `json:"ends,omitempty"`
}

// Stored says how many of the first messages are durable. A full queue takes fewer than all.
type Stored struct {
	Abilities
	Messages int `json:"messages"`
	// Expires is for how many milliseconds the queue may now be unused, or 0 for ever.
	Expires int64 `json:"expires_ms,omitempty"`
	// Room is how many more messages the queue takes. It is absent if no limit refuses any.
	Room *int64 `json:"room,omitempty"`
	// Oversized says that a message was stored although it is larger than amqp.message_max.
	Oversized bool `json:"oversized,omitempty"`
}

// Loaded is the answer to a definitions file.
type Loaded struct {
	Warnings []string `json:"warnings,omitempty"`
	Left     []Left   `json:"left,omitempty"`
	Counts   *Counts  `json:"counts,omitempty"` // if the request has counts=true
}

// Counts say what a definitions file has changed, or in a dry run would change.
type Counts struct {
	Created  map[string]int `json:"created"`  // by section
	Warnings int            `json:"warnings"` // including those that Loaded leaves out
}

// Left is a retained message, or an entry of a definitions file, that was passed over.
type Left struct {
	Object string `json:"object"`
	Reason string `json:"reason"`
}

// Object returns the name by which both sides list a queue or exchange that was left.
func Object(kind, name, vhost string) string {
	return fmt.Sprintf("%s '%.255s' in vhost '%.255s'", kind, name, vhost)
}

// Retained are MQTT's retained messages. The answer is a RetainedStored.
type Retained []message.MQTT

// RetainedStored names the retained messages that were passed over, both in words and in fields.
type RetainedStored struct {
	Warnings []string `json:"warnings"`
	Left     []Left   `json:"left,omitempty"` // 0.3.0 has only the warnings
}

// RetainedObject returns the name by which both sides list a retained message that was left.
func RetainedObject(topic string) string { return fmt.Sprintf("the retained message of %.200q", topic) }
