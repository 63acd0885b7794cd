package cli

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/api/polylog"
)

// asQueueCommand offers a topic command under "polylog queue".
func asQueueCommand(c apiCall, summary string) Command {
	command := c.command()
	command.Summary = summary
	command.Usage = "polylog queue " + command.Name + " [flags] QUEUE\n\nThe same as 'polylog " + c.name + "'. " + c.about
	return command
}

func createQueue(fs *flag.FlagSet) apiAction {
	vhost, arguments := vhostFlag(fs), map[string]any{}
	fs.Func("type", "the queue `TYPE`: classic, quorum or stream (default: the vhost's)", func(kind string) error {
		arguments["x-queue-type"] = kind
		return nil
	})
	fs.Func("argument", "a queue argument, as `NAME=VALUE`; may be repeated", func(pair string) error {
		name, value, found := strings.Cut(pair, "=")
		if !found || !strings.HasPrefix(name, "x-") { // the broker would ignore a policy key or a setting
			return errors.New("expected NAME=VALUE with a name that begins with x-, such as x-max-length=100")
		}
		arguments[name] = argumentValue(value)
		return nil
	})
	return func(r *apiRequest) error {
		name := r.arguments[0]
		body := map[string]any{"durable": true, "arguments": arguments}
		if _, err := r.send(http.MethodPut, apiPath("queues", *vhost, name), body); err != nil {
			return err
		}
		var t polylog.Topic
		answer, err := r.send(http.MethodGet, apiPath("polylog", "topics", *vhost, name), nil)
		if err == nil {
			err = decode(answer, &t)
		}
		if err != nil {
			return fmt.Errorf("the queue was declared, but cannot be shown: %w", err)
		}
		if strings.HasSuffix(t.Kind, "topic") {
			fmt.Fprintf(r.Stderr, "warning: %s stays a topic, so its retention also deletes unacknowledged messages\n", word(name))
		}
		return printLine("declared "+headline(&t))(r.Stdout, nil)
	}
}

// argumentValue reads an integer or a boolean. Any other value, or one in double quotes, is text.
func argumentValue(text string) any {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	if unquoted, err := strconv.Unquote(text); err == nil && text[0] == '"' {
		return unquoted
	}
	return text
}
