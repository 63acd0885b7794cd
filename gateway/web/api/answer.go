package api

import (
	"encoding/json"
	"net/http"

	"github.com/polylog-broker/polylog/internal/printable"
)

// object is a JSON object. The parameters columns and sort name paths through nested objects.
type object = map[string]any

// Reply is a response whose status is not 200. Its body may be nil.
type Reply struct {
	Status   int
	Location string
	Warning  string // for WarningHeader
	Body     any
}

var NoContent = Reply{Status: http.StatusNoContent}

func Stored(isNew bool) Reply {
	if isNew {
		return Reply{Status: http.StatusCreated}
	}
	return NoContent
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	beginJSON(w, status).Encode(body) // it fails only if the client is gone
}

func beginJSON(w http.ResponseWriter, status int) *json.Encoder {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	e := json.NewEncoder(printable.NewWriter(w))
	e.SetEscapeHTML(false)
	return e
}

func (c *Call) send(w http.ResponseWriter, answer any) error {
	switch a := answer.(type) {
	case List:
		return c.sendList(w, a.Indexed())
	case Indexed:
		return c.sendList(w, a)
	case Selection:
		return c.sendSelection(w, a)
	case object:
		writeJSON(w, http.StatusOK, c.Columns().of(a))
	case Reply:
		if a.Location != "" {
			w.Header().Set("Location", a.Location)
		}
		if a.Warning != "" {
			w.Header().Set(WarningHeader, a.Warning)
		}
		if a.Body != nil {
			writeJSON(w, a.Status, a.Body)
		} else {
			w.WriteHeader(a.Status)
		}
	default:
		writeJSON(w, http.StatusOK, a)
	}
	return nil
}

// OrEmpty replaces a nil slice with an empty one, so that it is encoded as [].
func OrEmpty[T any](values []T) []T {
	if values == nil {
		return []T{}
	}
	return values
}

// WriteCommand writes a command's response. An error is written as a line of text.
func WriteCommand(w http.ResponseWriter, answer any, err error) {
	if err != nil {
		_, status := StatusOf(err)
		http.Error(w, printable.Line(err.Error()), status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(printable.NewWriter(w)).Encode(answer) // it fails only if the client is gone
}
