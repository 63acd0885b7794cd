package message

import (
	"bytes"
	"encoding/json"
	"strings"
)

// jsonKey returns the value at a path of member names separated by dots: the text of a string, or
// else the JSON without white space. It returns nil for null, for a path that leads nowhere, and
// for a body that is not JSON. It walks the body itself, because decoding would allocate for every
// member.
func jsonKey(body []byte, path string) []byte {
	value := bytes.TrimPrefix(body, []byte("\ufeff")) // .NET writes a byte order mark
	if !json.Valid(value) {
		return nil
	}
	value = skipJSONSpace(value)
	for name := range strings.SplitSeq(path, ".") {
		if value = jsonMember(value, name); value == nil {
			return nil
		}
	}
	switch value[0] {
	case 'n':
		return nil
	case '"':
		return unquoteJSON(value)
	case '{', '[':
		var compact bytes.Buffer
		_ = json.Compact(&compact, value) // it is valid
		return compact.Bytes()
	}
	return value
}

// jsonMember returns the value of an object's last member of a name, or nil. The JSON is valid.
func jsonMember(object []byte, name string) (found []byte) {
	if object[0] != '{' {
		return nil
	}
	for rest := skipJSONSpace(object[1:]); rest[0] != '}'; {
		var key, value []byte
		key, rest = cutJSON(rest)
		value, rest = cutJSON(skipJSONSpace(rest[1:]))
		if string(unquoteJSON(key)) == name {
			found = value
		}
		if rest[0] == ',' {
			rest = skipJSONSpace(rest[1:])
		}
	}
	return found
}

// cutJSON splits the inside of a valid object into its first value and the rest, without the white
// space between them.
func cutJSON(b []byte) (value, rest []byte) {
	depth, quoted := 0, false
	for i := 0; ; i++ {
		switch c := b[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
		case depth == 0 && (c == ',' || c == ':' || c == '}' || c <= ' '):
			return b[:i], skipJSONSpace(b[i:])
		case c == '}' || c == ']':
			depth--
		}
	}
}

func skipJSONSpace(b []byte) []byte {
	for len(b) > 0 && b[0] <= ' ' {
		b = b[1:]
	}
	return b
}

func unquoteJSON(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // it is valid
	return []byte(text)
}
