package polylog

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
)

// soughtID holds a trace's id in each encoding that serializers use. A byte comparison rules out
// nearly all records, so few keys have to be parsed.
type soughtID struct {
	text   string
	whole  [][]byte // encodings that match a whole key or header
	framed [][]byte // encodings that follow a schema id, if the schema has only one field
	parts  [][]byte // byte strings of which one must occur in a key that has the id in a field
}

// parsedKeyMax is the maximum size of a key whose fields are searched.
const parsedKeyMax = 64 << 10

func newSoughtID(id string) *soughtID {
	text, size := []byte(id), len(id)
	quoted, _ := json.Marshal(id) // encoding a string cannot fail
	s := &soughtID{
		text: id,
		// AMQP 1.0's uuids are stored with a prefix.
		whole: [][]byte{text, quoted, []byte("urn:uuid:" + strings.ToLower(id))},
		framed: [][]byte{
			append(binary.AppendVarint(nil, int64(size)), id...),               // Avro
			append(binary.AppendUvarint([]byte{0, 0x0a}, uint64(size)), id...), // Protobuf
		},
		parts: [][]byte{text, []byte(`\`)}, // JSON may escape any character
	}
	if n, err := strconv.ParseInt(id, 10, 64); err == nil && strconv.FormatInt(n, 10) == id {
		s.addNumber(n)
	}
	if uuid, err := hex.DecodeString(strings.ReplaceAll(id, "-", "")); err == nil && len(uuid) == 16 {
		s.whole = append(s.whole, uuid, bytes.ToLower(text), bytes.ToUpper(text))
	}
	return s
}

// addNumber adds a number's encodings in Kafka's serializers, in Avro and in Protobuf.
func (s *soughtID) addNumber(n int64) {
	long := binary.BigEndian.AppendUint64(nil, uint64(n))
	s.whole = append(s.whole, long)
	if n == int64(int32(n)) {
		s.whole = append(s.whole, long[4:], binary.BigEndian.AppendUint64(nil, math.Float64bits(float64(n))))
	}
	if n == int64(int16(n)) && min(long[6], long[7]) < ' ' { // otherwise the number 17477 would match every "DE"
		s.whole = append(s.whole, long[6:])
	}
	zigzag, varint := binary.AppendVarint(nil, n), binary.AppendUvarint(nil, uint64(n))
	s.framed = append(s.framed, zigzag, append([]byte{0, 0x08}, varint...))
	s.parts = append(s.parts, zigzag, varint, binary.LittleEndian.AppendUint32(nil, uint32(n)))
}

func isAmong(forms [][]byte, b []byte) bool {
	return slices.ContainsFunc(forms, func(form []byte) bool { return bytes.Equal(form, b) })
}

// mayBeIn reports whether it is worth parsing a key.
func (s *soughtID) mayBeIn(key []byte) bool {
	return len(key) <= parsedKeyMax && slices.ContainsFunc(s.parts, func(part []byte) bool { return bytes.Contains(key, part) })
}

// isFieldOf reports whether a key is JSON, or the text of a struct of Kafka Connect, with the id as
// a whole value.
func (s *soughtID) isFieldOf(key []byte) bool {
	if fields, ok := bytes.CutPrefix(key, []byte("Struct{")); ok {
		return bytes.Contains(fields, []byte("="+s.text+",")) || bytes.Contains(fields, []byte("="+s.text+"}"))
	}
	if !json.Valid(key) {
		return false
	}
	var value any
	d := json.NewDecoder(bytes.NewReader(key))
	d.UseNumber()
	_ = d.Decode(&value) // the key is valid JSON
	if o, _ := value.(map[string]any); len(o) == 2 && o["schema"] != nil && o["payload"] != nil {
		value = o["payload"] // Kafka Connect puts the schema's type and field names next to the payload
	}
	return s.isWithin(value)
}

func (s *soughtID) isWithin(value any) bool {
	switch v := value.(type) {
	case string:
		return v == s.text
	case json.Number:
		return v.String() == s.text
	case []any:
		return slices.ContainsFunc(v, s.isWithin)
	case map[string]any:
		for _, member := range v {
			if s.isWithin(member) {
				return true
			}
		}
	}
	return false
}

// cutSchemaID returns what follows the zero byte and the schema's id that a registry's serializer
// writes. A small number of 8 bytes begins with zeros too, but no schema has the id 0.
func cutSchemaID(key []byte) (rest []byte, ok bool) {
	if len(key) <= 5 || key[0] != 0 || binary.BigEndian.Uint32(key[1:]) == 0 {
		return nil, false
	}
	return key[5:], true
}
