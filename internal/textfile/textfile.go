// Package textfile reads small text files in the encodings that editors and shells produce.
package textfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ToUTF8 removes a byte order mark, and converts UTF-16 with such a mark. It returns anything else
// unchanged.
func ToUTF8(raw []byte) []byte {
	if len(raw) == 0 || raw[0] < utf8.RuneSelf {
		return raw // large bodies are not copied
	}
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), raw) // these decoders cannot fail
	return text
}

// Check refuses a text that is not in UTF-8. Zero bytes reveal UTF-16 and UTF-32.
func Check(text []byte) error {
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return fmt.Errorf("line %d is not in UTF-8; save the text as UTF-8", number)
		}
	}
	return nil
}

// Decode is ToUTF8 followed by Check.
func Decode(raw []byte) ([]byte, error) {
	text := ToUTF8(raw)
	return text, Check(text)
}

// Read returns the text of a regular file of at most limit bytes, converted by ToUTF8.
func Read(name string, limit int64) ([]byte, error) {
	raw, err := ReadRaw(name, limit)
	return ToUTF8(raw), err
}

func ReadRaw(name string, limit int64) ([]byte, error) {
	// Opening a pipe could block forever.
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // it was only read
	raw, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(raw)) > limit {
		return nil, fmt.Errorf("%s has more than %d bytes", name, limit)
	}
	return raw, nil
}
