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

// BodyMax limits a request's size. It is enough for the largest batch, even in base64.
const BodyMax = 96 << 20

// IsTransient reports whether a request that failed with this HTTP status may succeed when it is
// repeated. A proxy in front of either broker can respond with 408 or 429.
func IsTransient(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
}

// Abilities is what the importers of 0.10.0 and 1.0.0-rc.1 require of a node.
type Abilities struct {
	KeepsSections bool `json:"keeps_sections,omitempty"` // see Messages.HasSections
}

// Topic is the request to import a topic. The response is a State.
type Topic struct {
	Name       string            `json:"name"`
	Source     string            `json:"source"` // distinguishes the topic from all others of the same name
	Partitions int               `json:"partitions"`
	Settings   map[string]string `json:"settings,omitempty"`
	// Reset names the settings that an earlier run may have copied, and that the source lacks now.
	Reset []string `json:"reset,omitempty"`
	// IsStream means that the source is a RabbitMQ stream.
	IsStream bool `json:"stream,omitempty"`

	ReplicationFactor int `json:"replication_factor,omitempty"`
	// Explicit lists the Settings that are set on the topic itself at the source. Defaults holds the
	// values that the topic inherits there, including those that an explicit setting overrides.
	Explicit []string          `json:"explicit,omitempty"`
	Defaults map[string]string `json:"defaults,omitempty"`
}

type State struct {
	Abilities
	Name     string   `json:"name"`
	Source   string   `json:"source"`
	Starts   []int64  `json:"starts"`  // each partition's first offset, or its end if it is empty
	Ends     []int64  `json:"ends"`    // the next offset of each partition
	Records  int64    `json:"records"` // the topic's current record count
	Finished bool     `json:"finished"`
	Warnings []string `json:"warnings,omitempty"`

	// ID distinguishes the topic from an earlier local topic of the same name. Older releases set
	// neither ID nor Created.
	ID      string `json:"id,omitempty"`
	Created int64  `json:"created_ms,omitempty"` // Unix time
	// Written has the time of the last record in each partition of a compacted topic, or 0. Only the
	// response to a Topic request has it, because it requires reading records.
	Written []int64 `json:"written_ms,omitempty"`

	// Back holds the positions of the partitions that are copied back to Kafka, and nil for the
	// others.
	Back []*Position `json:"back,omitempty"`
	// Heads holds the current end offsets of a finished topic. Its Ends stay at the offsets where the
	// import ended.
	Heads   []int64 `json:"heads,omitempty"`
	Deletes bool    `json:"deletes,omitempty"` // an acknowledgement can delete its record
}

// Piece is a range of offsets in one partition. The body of the route "records" is one line with a
// JSON list of pieces, followed by each piece's record batches.
type Piece struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
	Bytes     int    `json:"bytes"`
	// Before is the Checksum of the source's record at From-1, if the importer has read it.
	Before *uint32 `json:"before,omitempty"`
}

// Checksum returns the checksum of the record value at an offset, or nil if the batches have no
// such record.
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

// Offsets holds a group's committed offsets in one topic.
type Offsets struct {
	Group   string   `json:"group"`
	Topic   string   `json:"topic"`
	Offsets []Offset `json:"offsets"`
}

// Offset is a group's committed offset in one partition.
type Offset struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"`
	// Began is set by the node if the group began there without an imported offset. The group may not
	// have read the records before it.
	Began int64 `json:"began,omitempty"`
}

// Refusals is the response to a list of Offsets. It has the reason for each group that was skipped.
type Refusals map[string]string

// A group that has already migrated gets these refusals. Importers of all releases compare the
// texts, so they must not change.
const (
	HasMembers = "it has members here"
	IsFurther  = "it is further here than at the source, and was NOT set back; if it should be, use `polylog group reset`"
	IsRewound  = "its offsets were rewound here; reset them to the same offsets on both sides"
)

// ACLsCompared is the response of the route acls. It describes the node after the request.
type ACLsCompared struct {
	Warnings     []string `json:"warnings"`
	UnknownUsers []string `json:"unknown_users,omitempty"` // the request's principals that cannot log in
	// Refusing lists the request's allow ACLs that the node lacks, and the deny ACLs that only the
	// node has.
	Refusing []access.ACL `json:"refusing,omitempty"`
}

// Finish asks to open a topic to all writers. If Ends is set, the topic must end there.
type Finish struct {
	Name string  `json:"name"`
	Ends []int64 `json:"ends,omitempty"`
}

// Stored says how many messages, counted from the first, are durable. A full queue accepts fewer
// than all.
type Stored struct {
	Abilities
	Messages int `json:"messages"`
	// Expires is how many more milliseconds the queue may stay unused, or 0 if it never expires.
	Expires int64 `json:"expires_ms,omitempty"`
	// FreeSpace is how many more messages the queue accepts. It is absent if the queue has no limit
	// that rejects messages.
	FreeSpace *int64 `json:"room,omitempty"`
	// Oversized says that a message was stored although it is larger than amqp.message_max.
	Oversized bool `json:"oversized,omitempty"`
}

// Loaded is the response to the import of a definitions file.
type Loaded struct {
	Warnings []string `json:"warnings,omitempty"`
	Left     []Left   `json:"left,omitempty"`
	Counts   *Counts  `json:"counts,omitempty"` // if the request has counts=true
}

// Counts says what a definitions file has changed, or would change in a dry run.
type Counts struct {
	Created  map[string]int `json:"created"`  // by section
	Warnings int            `json:"warnings"` // including the warnings that Loaded omits
}

// Left is a retained message, or an entry of a definitions file, that was skipped.
type Left struct {
	Object string `json:"object"`
	Reason string `json:"reason"`
}

// Object returns the name by which both sides list a queue or exchange that was skipped.
func Object(kind, name, vhost string) string {
	return fmt.Sprintf("%s '%.255s' in vhost '%.255s'", kind, name, vhost)
}

// Retained is the request to import MQTT retained messages. The response is a RetainedStored.
type Retained []message.MQTT

// RetainedStored lists the skipped retained messages, both as warnings and as structured fields.
type RetainedStored struct {
	Warnings []string `json:"warnings"`
	Left     []Left   `json:"left,omitempty"`
}

// RetainedObject returns the name by which both sides list a retained message that was skipped.
func RetainedObject(topic string) string { return fmt.Sprintf("the retained message of %.200q", topic) }
