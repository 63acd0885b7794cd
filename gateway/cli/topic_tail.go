package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/internal/printable"
)

var tailCall = apiCall{
	name: "topic tail", arguments: "TOPIC", summary: "print messages as they arrive", perform: tail,
	about: "Prints one line per new message until Ctrl-C, without consuming it. With -json, each line is an object.\n" +
		"The until-read ack policy does not wait for tail, which reports how many messages it missed.",
	flags: map[string]string{
		"from":  "start at this `PLACE`: earliest, latest, or one offset per partition, such as 5,0 (default latest)",
		"count": "exit after `N` messages",
		"bytes": "show at most `N` bytes of a body or key (default 1024)",
	},
}

// tailPage is how many messages one request asks for.
const tailPage = 1000

func tail(r *apiRequest) error {
	left, err := strconv.ParseUint(cmp.Or(r.query.Get("count"), "9223372036854775807"), 10, 63)
	if err != nil {
		return errors.New("'count' must be a whole number")
	}
	for left > 0 {
		r.query.Set("count", strconv.FormatUint(min(left, tailPage), 10))
		answer, err := r.ask()
		if r.ctx.Err() != nil {
			return nil // Ctrl-C is the usual end
		}
		var page polylog.Tailed
		if err == nil {
			err = decode(answer, &page)
		}
		if err != nil {
			return err
		}
		if page.Removed > 0 {
			fmt.Fprintf(r.Stderr, "%s left the log unseen\n", counted(page.Removed, "message"))
		}
		for i := range page.Messages {
			if err := printTailed(r, &page.Messages[i]); err != nil {
				return err
			}
		}
		left -= min(left, uint64(len(page.Messages)))
		r.query.Set("next", page.Next)
	}
	return nil
}

func printTailed(r *apiRequest, m *polylog.KeyedMessage) error {
	if r.asJSON {
		return json.NewEncoder(r.Stdout).Encode(m)
	}
	key := "no key"
	if m.KeyDecoded != nil {
		key = "key " + decodedText(m.KeyDecoded)
	} else if m.Key != nil {
		key = "key " + encodedText(*m.Key, m.KeyEncoding)
	}
	body := encodedText(m.Body, m.BodyEncoding)
	if m.Decoded != nil {
		body = fmt.Sprintf("schema %d %s", m.Decoded.ID, decodedText(m.Decoded))
	}
	_, err := fmt.Fprintf(r.Stdout, "%d:%d %s %s, %s: %s\n", m.Partition, m.Offset,
		time.UnixMilli(m.Time).UTC().Format(time.RFC3339), key, counted(m.BodyBytes, "byte"), body)
	return err
}

// decodedText formats a decoded record. It says how many bytes of the JSON were truncated, because
// the record's size does not show that.
func decodedText(d *polylog.Decoded) string {
	text := printable.Line(d.JSON)
	if left := d.Bytes - len(d.JSON); left > 0 {
		text += "[" + counted(left, "byte") + " left out]"
	}
	return text
}

func encodedText(text, encoding string) string {
	if encoding == "base64" {
		return "base64:" + text
	}
	return strconv.Quote(text)
}
