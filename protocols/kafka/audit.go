package kafka

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// Administrative requests and their responses have a common shape: a list of named items with error
// codes. One function therefore derives the audit events for all of them, and the handlers need no
// audit code.

func isAudited(req kmsg.Request) bool {
	switch kmsg.Key(req.Key()) {
	case kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.DeleteRecords, kmsg.CreatePartitions, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs,
		kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.UpdateFeatures, kmsg.WriteTxnMarkers,
		kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials,
		kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.AlterShareGroupOffsets, kmsg.DeleteShareGroupOffsets:
		return true
	case kmsg.OffsetCommit: // tools reset offsets by a commit from outside the group
		return req.(*kmsg.OffsetCommitRequest).Generation < 0
	}
	return false
}

// audit records an event for each item of the response to an administrative request.
func (c *call) audit(resp kmsg.Response) {
	if c.req == nil || !isAudited(c.req) {
		return
	}
	if commit, is := resp.(*kmsg.OffsetCommitResponse); is {
		c.auditOffsetCommit(c.req.(*kmsg.OffsetCommitRequest), commit)
		return
	}
	trail, request, response := c.conn.principal().Audit(), reflect.ValueOf(c.req).Elem(), reflect.ValueOf(resp).Elem()
	if dryRun := request.FieldByName("ValidateOnly"); dryRun.IsValid() && dryRun.Bool() {
		return
	}
	asked, results := auditItems(request), auditItems(response)
	if group := auditName(request); group != "" || len(results) == 0 {
		c.auditItem(trail, group, request, auditCode(response))
		return
	}
	byName := map[string][]reflect.Value{}
	for _, item := range asked {
		name := auditName(item)
		byName[name] = append(byName[name], item)
	}
	for i, result := range results {
		var item reflect.Value
		name := auditName(result)
		if name == "" && len(asked) == len(results) {
			item, name = asked[i], auditName(asked[i])
		} else if same := byName[name]; len(same) > 0 {
			item, byName[name] = same[0], same[1:]
		}
		c.auditItem(trail, name, item, auditCode(result))
	}
}

// auditItem records the result of one item. The item is the zero Value if it is only a name.
func (c *call) auditItem(trail audit.Trail, name string, item reflect.Value, code int16) {
	switch {
	case code == kerr.TopicAlreadyExists.Code: // applications create their topics at each start
	case code == 0 && isAuditedByView(kmsg.Key(c.api.key), item):
	case item.IsValid():
		trail.Add(c.auditEvent(name, code, audit.Details{"request": auditedRequest{item}}))
	default:
		trail.Add(c.auditEvent(name, code, nil))
	}
}

// isAuditedByView reports whether a view records the success of an item, as for other protocols.
func isAuditedByView(key kmsg.Key, item reflect.Value) bool {
	switch key {
	case kmsg.CreateTopics, kmsg.CreatePartitions, kmsg.DeleteTopics, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterUserSCRAMCredentials:
		return true
	case kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs:
		if item.IsValid() {
			kind := item.FieldByName("ResourceType") // missing if the item is a request without resources
			return kind.IsValid() && kind.Int() == int64(resourceTopic)
		}
	}
	return false
}

// auditEvent returns the event for an error code. Only a success shows the details, because a
// rejected setting may be a password.
func (c *call) auditEvent(name string, code int16, details audit.Details) audit.Event {
	e := audit.Event{Vhost: c.conn.namespace, Action: kmsg.NameForKey(c.api.key), Object: name, Outcome: audit.Failure}
	switch code {
	case 0:
		e.Outcome, e.Details = audit.Success, details
		return e
	case codeTopicAuthorizationFailed, codeGroupAuthorizationFailed, codeClusterAuthorizationFailed:
		e.Outcome = audit.Refused
	case kerr.UnknownServerError.Code, kerr.RequestTimedOut.Code, kerr.KafkaStorageError.Code, kerr.NotCoordinator.Code, kerr.CoordinatorNotAvailable.Code:
		e.Outcome = audit.Unknown
	}
	e.Details = audit.Details{"reason": kerr.TypedErrorForCode(code).Message}
	return e
}

// auditedOffsetsMax bounds the text that the audit log keeps for each group until its summary.
const auditedOffsetsMax = 1 << 10

// auditOffsetCommit lists the stored offsets as TOPIC/PARTITION=OFFSET. It avoids reflection,
// because consumers with manual assignment commit from outside their group all the time.
func (c *call) auditOffsetCommit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) {
	var code int16
	var details audit.Details
	stored, text := 0, make([]byte, 0, auditedOffsetsMax)
	for i, t := range resp.Topics {
		for j, p := range t.Partitions {
			if p.ErrorCode != 0 {
				code = cmp.Or(code, p.ErrorCode)
				continue
			}
			stored++
			if len(text) < auditedOffsetsMax {
				text = append(append(text, ' '), t.Topic...)
				text = strconv.AppendInt(append(text, '/'), int64(p.Partition), 10)
				text = strconv.AppendInt(append(text, '='), req.Topics[i].Partitions[j].Offset, 10)
			}
		}
	}
	if stored > 0 {
		code, details = 0, audit.Details{"offsets": string(text[1:]), "partitions": stored}
	}
	e := c.auditEvent(req.Group, code, details)
	e.Mode = audit.FoldedWithLast
	c.conn.principal().Audit().Add(e)
}

// auditedRequest is a part of a request, which is encoded only if its event is written.
type auditedRequest struct{ item reflect.Value }

func (r auditedRequest) MarshalJSON() ([]byte, error) {
	text, err := json.Marshal(r.item.Interface())
	return bytes.ReplaceAll(text, []byte(`,"UnknownTags":{}`), nil), err
}

// auditItems returns the structs in the lists of a struct.
func auditItems(v reflect.Value) (items []reflect.Value) {
	for i := range v.NumField() {
		if list := v.Field(i); list.Kind() == reflect.Slice && list.Type().Elem().Kind() == reflect.Struct {
			for j := range list.Len() {
				items = append(items, list.Index(j))
			}
		}
	}
	return items
}

func auditName(v reflect.Value) string {
	for _, field := range []string{"Group", "GroupID", "Topic", "ResourceName", "User", "Feature"} {
		if name := reflect.Indirect(v.FieldByName(field)); name.Kind() == reflect.String {
			return name.String()
		}
	}
	return ""
}

// auditCode returns the error code of a result. It is 0 if any partition has succeeded, so that a
// client cannot hide a change behind an invalid partition.
func auditCode(v reflect.Value) (first int16) {
	if code := v.FieldByName("ErrorCode"); code.IsValid() && code.Int() != 0 {
		return int16(code.Int())
	}
	for _, item := range auditItems(v) {
		code := auditCode(item)
		if code == 0 {
			return 0
		}
		first = cmp.Or(first, code)
	}
	return first
}
