package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns a text in UTF-8, without a byte order mark. It reads UTF-8 and UTF-16, and refuses
// other encodings. UTF-16 needs a byte order mark, or a first character from ASCII.
func Decode(raw []byte) ([]byte, error) {
	var unmarked transform.Transformer = transform.Nop
	switch {
	case bytes.HasPrefix(raw, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(raw, []byte("\x00\x00\xfe\xff")):
		return nil, errors.New("the text is in UTF-32; save it as UTF-8")
	case len(raw) > 1 && raw[0] != 0 && raw[1] == 0:
		unmarked = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder()
	case len(raw) > 1 && raw[0] == 0 && raw[1] != 0:
		unmarked = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder()
	case utf8.Valid(raw): // the usual case needs no copy
		return bytes.TrimPrefix(raw, []byte("\ufeff")), nil
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(unmarked), raw)
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) {
			return nil, fmt.Errorf("line %d is not in UTF-8; save the text as UTF-8", number)
		}
	}
	return text, err
}
