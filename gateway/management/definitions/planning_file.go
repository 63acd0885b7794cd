package definitions

import (
	"bytes"
	"encoding/json"

	"github.com/polylog-broker/polylog/gateway/web/api"
)

// A plan decodes one entry of a file at a time, because decoded JSON can be 50 times as large.

const (
	plannedEntryMax = 4 << 20
	// plannedMax bounds the memory of a plan, in units of about 1 KiB. A queue takes one unit.
	plannedMax = 300_000
	// The units of a vhost, and the pattern cost that equals one unit.
	vhostUnits, costPerUnit = 3, 150
)

var errTooLargeToPlan = api.BadRequest("the file has too many entries to plan; export each vhost to its own file")

// eachEntry calls read for the entries of one list. It reports whether the file has the list.
func eachEntry(section string, list json.RawMessage, read func(raw []byte) error) (found bool, _ error) {
	if list == nil || string(list) == "null" {
		return false, nil
	}
	d := json.NewDecoder(bytes.NewReader(list))
	if first, _ := d.Token(); first != json.Delim('[') {
		return false, api.BadRequest("%s: must be a list", section)
	}
	var raw json.RawMessage
	for i := 0; d.More(); i++ {
		if err := d.Decode(&raw); err != nil || raw[0] != '{' {
			return true, api.BadRequest("%s[%d]: must be an object", section, i)
		}
		if err := read(raw); err == errTooLargeToPlan {
			return true, err
		} else if err != nil {
			return true, api.BadRequest("%s[%d]: %v", section, i, err)
		}
	}
	return true, nil
}
