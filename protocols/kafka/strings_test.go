package kafka

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/group"
)

var longestString = strings.Repeat("~", stringMax)

// fillStrings gives every list in v one element and every string the value "x", and returns the
// strings by their paths.
func fillStrings(v reflect.Value, path string, found map[string]reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
		found[path] = v
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillStrings(v.Elem(), path, found)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillStrings(v.Index(0), path, found)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fillStrings(value, path+"."+field.Name, found)
			}
		}
	}
}

// eachStringField calls f for each string field of each version of each request that Kafka
// defines, with a request in which that field has the longest allowed value.
func eachStringField(f func(name string, req kmsg.Request)) {
	for key := range int16(kmsg.MaxKey + 1) {
		req := kmsg.RequestForKey(key)
		if req == nil {
			continue
		}
		fields := map[string]reflect.Value{}
		fillStrings(reflect.ValueOf(req).Elem(), kmsg.NameForKey(key), fields)
		if produce, ok := req.(*kmsg.ProduceRequest); ok {
			produce.Acks = -1 // with 0 there is no response
		}
		for path, field := range fields {
			field.SetString(longestString)
			for version := range req.MaxVersion() + 1 {
				if req.SetVersion(version); len(req.AppendTo(nil)) > stringMax {
					f(fmt.Sprintf("%s in v%d", path, version), req)
				}
			}
			field.SetString("x")
		}
	}
}

// lengthened adds a byte to the longest string in a flexible encoding, which kmsg refuses to do.
func lengthened(encoded []byte) []byte {
	size := func(n int) []byte { return binary.AppendUvarint(nil, uint64(n)) }
	before, after := append(size(stringMax+1), longestString...), append(size(stringMax+2), longestString+"~"...)
	if tagged := append(size(len(before)), before...); bytes.Contains(encoded, tagged) {
		before, after = tagged, append(size(len(after)), after...)
	}
	return bytes.Replace(encoded, before, after, 1)
}

func TestAStringOverTheLimitIsRefusedInEveryField(t *testing.T) {
	c := &connection{server: &Server{decode: newAllowance(1 << 30)}, ctx: t.Context()}
	tried := 0
	eachStringField(func(name string, req kmsg.Request) {
		into := kmsg.RequestForKey(req.Key())
		into.SetVersion(req.GetVersion())
		if _, err := c.decode(into, req.AppendTo(nil)); err != nil {
			t.Errorf("%s with %d bytes: %v", name, stringMax, err)
		}
		if !req.IsFlexible() {
			return
		}
		tried++
		if _, err := c.decode(into, lengthened(req.AppendTo(nil))); err == nil || !strings.Contains(err.Error(), "32767") {
			t.Errorf("%s with one byte more: %v", name, err)
		}
	})
	if tried < 300 {
		t.Errorf("only %d fields were tried", tried)
	}
}

func TestTheLongestStringGetsAResponseInEveryField(t *testing.T) {
	withShares(t, nil, tryLongestStrings)
}

func tryLongestStrings(t *testing.T, b *broker) {
	b.topic("x", nil)
	eachStringField(func(name string, req kmsg.Request) {
		if a := b.server.table.find(req.Key()); a == nil || !a.serves(req.GetVersion()) {
			return
		}
		r := b.dial()
		defer r.conn.Close()
		defer func() {
			if t.Failed() {
				t.Log("in", name)
			}
		}()
		r.ask(req) // fails unless the response can be decoded
	})
}

func TestALongStringEndsOnlyItsConnection(t *testing.T) {
	b := startBroker(t, nil)
	r := b.dial()
	frame := lengthened(r.f.AppendRequest(nil, metadataRequest(12, false, longestString), 1))
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	r.sendBytes(frame)
	r.expectClosed()
	b.dial().ask(metadataRequest(12, false))
}

func TestBytesMayBeLongerThanStrings(t *testing.T) {
	b := startBroker(t, nil)
	metadata := make([]byte, 3*stringMax)
	join := &kmsg.JoinGroupRequest{Version: 9, Group: "g", SessionTimeoutMillis: 30_000, InstanceID: &longestString, ProtocolType: "other",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: metadata}}}
	r := b.dial()
	joined := r.ask(join).(*kmsg.JoinGroupResponse)
	if joined.ErrorCode != 0 || len(joined.Members) != 1 || len(joined.Members[0].ProtocolMetadata) != len(metadata) {
		t.Fatalf("error %d, %d members", joined.ErrorCode, len(joined.Members))
	}
	// The member's id is derived from its instance id, and must still be usable.
	sync := &kmsg.SyncGroupRequest{Version: 4, Group: "g", Generation: joined.Generation, MemberID: joined.MemberID, InstanceID: &longestString}
	if code := r.ask(sync).(*kmsg.SyncGroupResponse).ErrorCode; code != 0 {
		t.Errorf("SyncGroup: error %d", code)
	}
}

func TestStoredLongStringsAreShortenedInResponses(t *testing.T) {
	b := startBroker(t, nil)
	long := strings.Repeat("é", stringMax)
	joined := make(chan error)
	go b.opts.Groups.Join(&group.JoinRequest{Namespace: "/", Group: "odd", InstanceID: long, Session: patience, ProtocolType: long,
		Protocols: []group.Protocol{{Name: long}}}, func(_ group.JoinResult, err error) { joined <- err })
	if err := <-joined; err != nil {
		t.Fatal(err)
	}
	r := b.dial()
	for version := range int16(6) {
		listed := r.ask(&kmsg.ListGroupsRequest{Version: version}).(*kmsg.ListGroupsResponse).Groups
		if len(listed) != 1 || listed[0].Group != "odd" || !strings.HasPrefix(listed[0].ProtocolType, "éé") {
			t.Errorf("ListGroups v%d has %d groups", version, len(listed))
		}
		described := r.ask(&kmsg.DescribeGroupsRequest{Version: version, Groups: []string{"odd"}}).(*kmsg.DescribeGroupsResponse).Groups
		if len(described) != 1 || len(described[0].Members) != 1 {
			t.Errorf("DescribeGroups v%d has %d groups", version, len(described))
		}
	}
	if d, _ := b.opts.Groups.Describe("/", "odd"); d.ProtocolType != long {
		t.Error("a response has changed the group")
	}

	// A value that cannot be encoded would be a tombstone in __consumer_offsets.
	_, value := b.server.encodeOffset("odd", group.Bookmark{TopicPartition: group.TopicPartition{Topic: b.topic("t", nil).ID}, Offset: 7, Metadata: long})
	var mirrored kmsg.OffsetCommitValue
	if err := mirrored.ReadFrom(value); err != nil || mirrored.Offset != 7 {
		t.Errorf("the mirrored offset is %d: %v", mirrored.Offset, err)
	}
}

func TestAnErrorTextThatQuotesALongNameKeepsItsReason(t *testing.T) {
	text := *errorMessage(fmt.Errorf("topic '%s' is not valid", longestString))
	if len(text) > errorTextMax || !strings.HasPrefix(text, "topic '~") || !strings.HasSuffix(text, "~' is not valid") {
		t.Errorf("%d bytes: %.40s", len(text), text)
	}
}
