package management

import (
	"encoding/json"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"regexp"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
)

// dryRunBytes is how much of a form's field is searched for a dry run, and how long a body may be
// that its route ignores.
const dryRunBytes = 4 << 10

func withDryRun(rt route) route {
	rt.dryRun = true
	return rt
}

// readDryRun refuses a dry run that the route does not offer, before the route runs.
func (c *call) readDryRun() error {
	if c.route.method == get {
		return nil
	}
	c.dryRun = httpcall.DryRunOf(c.request)
	if c.route.method == http.MethodDelete { // these routes do not read their bodies
		if err := c.searchIgnoredBody(); err != nil {
			return err
		}
	}
	return c.dryRun.Check(c.route.dryRun)
}

// dryRunWord finds the name of a dry run in a text of any format.
var dryRunWord = regexp.MustCompile(`(?i)\bdry(?:[^a-z]{0,3}run)?\b`)

// searchIgnoredBody refuses a request whose route does not read the body, if that body may ask for
// a dry run. Only well-formed JSON can say that it does not.
func (c *call) searchIgnoredBody() error {
	text, _ := io.ReadAll(io.LimitReader(c.request.Body, dryRunBytes+1))
	if len(text) > dryRunBytes {
		return badRequest("this call takes no body; nothing was changed")
	}
	if f, err := parseFields(text); err == nil {
		return c.noteDryRunField(f.values)
	}
	c.dryRun.NoteQuery(string(text))
	if dryRunWord.Match(text) {
		return httpcall.ErrNoDryRun
	}
	return c.dryRun.Check(c.route.dryRun)
}

// noteDryRunField takes a dry run out of the fields of a body.
func (c *call) noteDryRunField(values object) error {
	for name, value := range values {
		if !httpcall.NamesDryRun(name) {
			continue
		}
		c.dryRun.Note(name, fmt.Sprint(value))
		delete(values, name)
	}
	return c.dryRun.Check(c.route.dryRun)
}

// noteDryRunPart notes a dry run in a field of a form.
func (c *call) noteDryRunPart(part *multipart.Part) error {
	value, _ := io.ReadAll(io.LimitReader(part, dryRunBytes)) // the next part has the error too
	c.dryRun.Note(part.FormName(), string(value))
	return c.dryRun.Check(c.route.dryRun)
}

// noteDryRunJSON notes a dry run in a body that is decoded into a struct, which would drop it.
func (c *call) noteDryRunJSON(text []byte) error {
	var raw map[string]json.RawMessage
	if json.Unmarshal(text, &raw) != nil {
		return nil // a list has no fields
	}
	for name, value := range raw {
		c.dryRun.Note(name, string(value))
	}
	return c.dryRun.Check(c.route.dryRun)
}
