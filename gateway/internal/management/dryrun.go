package management

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
)

// dryRunBytes is how much of a form's field, or of a body that its route ignores, is searched for a
// dry run.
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
		text, _ := io.ReadAll(io.LimitReader(c.request.Body, dryRunBytes))
		if f, err := parseFields(text); err == nil {
			return c.noteDryRunField(f.values)
		}
		c.dryRun.NoteQuery(string(text))
		if err := c.noteDryRunForm(text); err != nil {
			return err
		}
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

// noteDryRunForm notes a dry run in a body, if that is a multipart form.
func (c *call) noteDryRunForm(text []byte) error {
	_, parameters, _ := mime.ParseMediaType(c.request.Header.Get("Content-Type"))
	form := multipart.NewReader(bytes.NewReader(text), parameters["boundary"])
	for part, err := form.NextPart(); err == nil; part, err = form.NextPart() {
		if err := c.noteDryRunPart(part); err != nil {
			return err
		}
	}
	return nil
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
