package httpcall

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"unicode"

	"github.com/polylog-broker/polylog/internal/textfile"
)

// ErrNoDryRun rejects a dry run of a call that does not support one.
var ErrNoDryRun = Refuse(http.StatusBadRequest, "this call has no dry run; nothing was changed")

var errDryRunValue = Refuse(http.StatusBadRequest, "a dry run must be either true or false; nothing was changed")

// dryRun collects a request's dry-run flags. A missed flag would let the request make real changes,
// so every spelling and position counts. A value that is not plainly true or false is an error.
type dryRun struct{ yes, no, unclear bool }

// IsDryRun reports whether the request must change nothing.
func (p *Parameters) IsDryRun() bool { return p.dryRun.yes || p.dryRun.unclear }

// CheckDryRun returns an error unless a call that writes may proceed. isOffered says whether the
// call honours IsDryRun.
func (p *Parameters) CheckDryRun(isOffered bool) error {
	maps.DeleteFunc(p.unread, func(name string, _ []string) bool { return NamesDryRun(name) })
	switch d := p.dryRun; {
	case p.IsDryRun() && !isOffered:
		return ErrNoDryRun
	case d.unclear || d.yes && d.no:
		return errDryRunValue
	}
	return nil
}

// NamesDryRun reports whether a name is a spelling of dry-run, such as dry_run, dryRun or
// X-Dry-Run.
func NamesDryRun(name string) bool {
	letters := strings.Map(func(r rune) rune {
		if !unicode.IsLetter(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
	return letters == "dry" || letters == "dryrun" || letters == "xdryrun"
}

// note records a parameter if it is a dry-run flag. A flag without a value means true.
func (d *dryRun) note(name, value string) {
	if !NamesDryRun(name) {
		return
	}
	switch strings.ToLower(strings.TrimSpace(value)) {
	case "", "true", "t", "1", "yes", "on":
		d.yes = true
	case "false", "f", "0", "no", "off":
		d.no = true
	default:
		d.unclear = true
	}
}

// search searches all parts of a request for dry-run flags.
func (d *dryRun) search(r *http.Request, body []byte, isData bool) {
	d.searchQuery(r.URL.RawQuery)
	for _, header := range []http.Header{r.Header, r.Trailer} {
		for name, values := range header {
			for _, value := range values {
				d.note(name, value)
			}
		}
	}
	isForm := d.searchForm(r, body)
	d.searchText(body, isData || isForm)
}

// searchQuery checks a query's parameters, including malformed ones that package url drops.
func (d *dryRun) searchQuery(query string) {
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' || r == ';' || r == '?' }) {
		if plain, err := url.QueryUnescape(pair); err == nil {
			pair = plain
		}
		name, value, _ := strings.Cut(pair, "=")
		d.note(name, value)
	}
}

// searchForm checks the fields of a multipart form, and reports whether the body is one.
func (d *dryRun) searchForm(r *http.Request, body []byte) bool {
	isForm := false
	err := EachPart(r, body, func(name string, value []byte) {
		isForm = true
		if NamesDryRun(name) {
			d.note(name, string(value))
		}
		d.searchText(value, name == "file")
	})
	return isForm && err == nil
}

// EachPart visits the parts of a body that is a multipart form, converted to UTF-8.
func EachPart(r *http.Request, body []byte, visit func(name string, value []byte)) error {
	form, err := (&http.Request{Header: r.Header, Body: io.NopCloser(bytes.NewReader(body))}).MultipartReader()
	for err == nil {
		var part *multipart.Part
		if part, err = form.NextPart(); err == io.EOF {
			return nil
		} else if err == nil {
			var value []byte
			value, err = io.ReadAll(part)
			visit(part.FormName(), textfile.ToUTF8(value))
		}
	}
	return err
}

// dryRunWord matches a dry-run flag in text of any format.
var dryRunWord = regexp.MustCompile(`(?i)\bdry(?:[^a-z]{0,3}run)?\b`)

// searchText checks the top-level fields of a JSON body. A body that is neither data nor a single
// JSON object is ambiguous, so it must not mention a dry run at all.
func (d *dryRun) searchText(text []byte, isData bool) {
	if len(text) > 1 && (text[0] == 0 || text[1] == 0) { // UTF-16 or UTF-32 without a byte order mark
		text = bytes.ReplaceAll(text, []byte{0}, nil)
	}
	text = bytes.TrimSpace(text)
	d.searchJSON(text)
	if !isData && !(bytes.HasPrefix(text, []byte("{")) && json.Valid(text)) {
		d.searchQuery(string(text))
		d.unclear = d.unclear || dryRunWord.Match(text)
	}
}

// searchJSON checks the fields of the object at the start of a text, or of the objects in a list
// there. It parses the text itself, because a decoder keeps only the last of several fields with
// the same name. Nested objects are skipped, because they are the caller's data, such as a
// message's headers.
func (d *dryRun) searchJSON(text []byte) {
	objects, lists := 0, 0 // the numbers of open objects and lists
	for i := 0; i < len(text) && (i == 0 || objects+lists > 0); i++ {
		switch text[i] {
		case '{':
			objects++
		case '}':
			objects--
		case '[':
			lists++
		case ']':
			lists--
		case '"':
			start := i
			i = EndOfString(text, i)
			rest, isName := bytes.CutPrefix(bytes.TrimLeft(text[min(i+1, len(text)):], " \t\r\n"), []byte(":"))
			var name string
			if objects == 1 && isName && json.Unmarshal(text[start:i+1], &name) == nil && NamesDryRun(name) {
				value, _ := json.NewDecoder(bytes.NewReader(rest)).Token() // after an error the value is nil, which counts as ambiguous
				d.note(name, fmt.Sprint(value))
			}
		}
	}
}

// EndOfString returns the index of the quote that ends the JSON string at start. For a string
// without an end, the index lies beyond the text.
func EndOfString(text []byte, start int) int {
	i := start + 1
	for ; i < len(text) && text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
		}
	}
	return i
}
