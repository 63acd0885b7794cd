// Package printable escapes text for terminals and logs. Client-supplied names and messages may
// contain characters that move the cursor, start a new line or reverse the text direction.
//
// Such characters are written as \uXXXX. That escape is valid in JSON, YAML and Go strings, so
// entire documents can be filtered without changing their meaning.
package printable

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line escapes all control characters, so that the text stays within one line and one column.
func Line(text string) string { return escape(text, false) }

// Lines is like Line, but keeps line feeds and tabs.
func Lines(text string) string { return escape(text, true) }

func escape(text string, keepLayout bool) string {
	var b strings.Builder
	copied := 0
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `%s\x%02x`, text[copied:i], text[i])
			copied = i + size
		case isControl(r) && !(keepLayout && (r == '\n' || r == '\t')):
			fmt.Fprintf(&b, `%s\u%04x`, text[copied:i], r)
			copied = i + size
		}
		i += size
	}
	if copied == 0 {
		return text
	}
	return b.String() + text[copied:]
}

func isControl(r rune) bool {
	return unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// Shorten replaces the middle of a text of more than limit bytes. The end stays, because that is
// where an error gives its cause.
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	head, tail := strings.ToValidUTF8(text[:limit/2], ""), strings.ToValidUTF8(text[len(text)-limit/2:], "")
	return fmt.Sprintf("%s[%d bytes left out]%s", head, len(text)-len(head)-len(tail), tail)
}

// Writer applies Lines to all that is written.
type Writer struct {
	to   io.Writer
	rest string // the start of a character that the last Write split
}

func NewWriter(w io.Writer) *Writer { return &Writer{to: w} }

func (w *Writer) Write(p []byte) (int, error) {
	text := w.rest + string(p)
	whole := len(text)
	for i := max(0, whole-utf8.UTFMax+1); i < whole; i++ {
		if !utf8.FullRuneInString(text[i:]) {
			whole = i
		}
	}
	w.rest = text[whole:]
	if _, err := io.WriteString(w.to, Lines(text[:whole])); err != nil {
		return 0, err
	}
	return len(p), nil
}
