package httpcall

import (
	"net/http"
	"net/url"
	"strings"
	"unicode"
)

// ErrNoDryRun refuses a dry run of a call that has none.
var ErrNoDryRun = Refuse(http.StatusBadRequest, "this call has no dry run; nothing was changed")

var errDryRunValue = Refuse(http.StatusBadRequest, "a dry run must be either true or false; nothing was changed")

// NamesDryRun reports whether a name is a spelling of dry-run, such as dry_run, dryRun or X-Dry-Run.
func NamesDryRun(name string) bool {
	letters := strings.Map(func(r rune) rune {
		if !unicode.IsLetter(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
	return letters == "dry" || letters == "dryrun" || letters == "xdryrun"
}

// DryRun collects what a request says of a dry run. A caller who asks for one relies on it, so no
// spelling is ignored, and a value that is not plainly true or false is an error.
type DryRun struct{ yes, no, unclear bool }

// DryRunOf reads a request's query and headers.
func DryRunOf(r *http.Request) (d DryRun) {
	d.NoteQuery(r.URL.RawQuery)
	for name, values := range r.Header {
		for _, value := range values {
			d.Note(name, value)
		}
	}
	return d
}

// NoteQuery notes the parameters of a query, including the malformed ones that package url drops.
func (d *DryRun) NoteQuery(query string) {
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' || r == ';' || r == '?' }) {
		if plain, err := url.QueryUnescape(pair); err == nil {
			pair = plain
		}
		name, value, _ := strings.Cut(pair, "=")
		d.Note(name, value)
	}
}

// Note notes a parameter, if it names a dry run. One without a value asks for it.
func (d *DryRun) Note(name, value string) {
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

// IsAsked reports whether the request must change nothing.
func (d DryRun) IsAsked() bool { return d.yes || d.unclear }

// Check returns an error unless the call can go on. isOffered says whether the call has a dry run.
func (d DryRun) Check(isOffered bool) error {
	switch {
	case d.IsAsked() && !isOffered:
		return ErrNoDryRun
	case d.unclear || d.yes && d.no:
		return errDryRunValue
	}
	return nil
}
