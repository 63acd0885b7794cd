package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/internal/spelling"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// asQueueCommand offers a topic command under "polylog queue".
func asQueueCommand(c apiCall, summary string) Command {
	c.shownArguments = "QUEUE"
	command := c.command()
	command.Summary = summary
	command.Usage = "polylog queue " + command.Name + " [flags] QUEUE\n\nThe same as 'polylog " + c.name + "'. " + c.about
	return command
}

// deleteQueueCommand uses the route of topic delete, and asks it to spare a topic.
func deleteQueueCommand() Command {
	c := deleteTopicCall
	c.shownArguments, c.flags = "QUEUE", map[string]string{"if-empty": c.flags["if-empty"]}
	c.perform = func(r *apiRequest) error {
		r.query.Set("as-queue", "true")
		return askAndPrint(r)
	}
	c.print = decoded(func(w io.Writer, t *polylog.Topic) error {
		if !strings.HasSuffix(t.Kind, "topic") {
			return printDeleted(w, t)
		}
		_, err := fmt.Fprintf(w, "deleted the queue of %s %s; the %[1]s itself stays\n", t.Kind, word(t.Name))
		return err
	})
	command := c.command()
	command.Summary = "delete a queue and its messages"
	command.Usage = "polylog queue delete [flags] QUEUE\n\nDeletes a queue with its messages and bindings. " +
		"Kafka and MQTT clients keep\nthe records that they have not read. 'polylog topic delete' removes those too."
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
		if meant := misspeltArgument(name); meant != "" { // a queue's arguments cannot be corrected later
			return fmt.Errorf("the broker would ignore %s; did you mean %s?", name, meant)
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

// misspeltArgument returns the argument that an unknown name resembles, or "". Other unknown names
// are allowed, because applications can have their own arguments.
func misspeltArgument(name string) string {
	key, keys := strings.TrimPrefix(name, "x-"), append(policy.SharedKeys(false), "queue-type")
	if slices.Contains(keys, key) || policy.IsOwnKey(key) || queue.IsNumberArgument(name) || queue.IsFlagArgument(name) {
		return ""
	}
	if meant := spelling.Nearest(key, keys); meant != "" {
		return "x-" + meant
	}
	return ""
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
