package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/queueapi"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func queueCommand() Command {
	return Command{
		Name:    "queue",
		Summary: "look at, redrive, replay and drop the messages of a queue",
		Usage: `polylog queue COMMAND [flags] QUEUE

Asks a running node by HTTP. The node must have http.secret set. The commands take that secret from
-secret or the environment variable POLYLOG_HTTP_SECRET.`,
		Run: func(ctx context.Context, env Env, args []string) int {
			return Dispatch(ctx, env, queueCommands(), args)
		},
	}
}

func queueCommands() []Command {
	partition := map[string]string{"partition": "the `NUMBER` of the message's partition, if the queue has several"}
	return []Command{
		queueCall{
			name: "peek", arguments: "QUEUE", summary: "show ready messages and their offsets", print: printPeeked,
			about: "Shows the first ready messages. It changes nothing, and does not count as a delivery.",
			flags: map[string]string{
				"count": "show at most `N` messages (default 10)", "bytes": "show at most `N` bytes of a body (default 1024)",
				"partition": "show only the partition of this `NUMBER`", "offset": "begin at this `OFFSET`",
			},
		}.command(),
		queueCall{
			name: "redrive", arguments: "QUEUE", summary: "move dead letters back to the queues they came from", print: printRedriven,
			about: "Moves the dead letters in QUEUE to the queues in which they died last. Others stay in place.\n" +
				"The exit status is 1 if a letter stays because its queue is full or gone.",
			flags: map[string]string{"count": "move at most `N` messages", "origin": "move only the letters from this `QUEUE`"},
		}.command(),
		queueCall{
			name: "replay", arguments: "QUEUE OFFSET", summary: "deliver a settled message of a retained topic once more",
			about: "Makes a settled message ready again, at its old offset.", flags: partition, print: printLine("the message is ready again"),
		}.command(),
		queueCall{
			name: "drop", arguments: "QUEUE OFFSET", summary: "remove one ready message",
			about: "Removes a ready message without a dead letter.", flags: partition, print: printLine("the message was dropped"),
		}.command(),
	}
}

// queueCall is a command that passes its flags and arguments to a call of package queueapi, which
// checks them.
type queueCall struct {
	name, arguments, summary, about string
	flags                           map[string]string // their descriptions by name
	// print writes an answer for people. Its error fails the command, with -json too.
	print func(w io.Writer, answer []byte) error
}

func (c queueCall) command() Command {
	usage := fmt.Sprintf("polylog queue %s [flags] %s\n\n%s", c.name, c.arguments, c.about)
	return Command{Name: c.name, Summary: c.summary, Usage: usage, Run: c.run}
}

func (c queueCall) run(ctx context.Context, env Env, args []string) int {
	fs, query := env.Flags(), url.Values{}
	var node nodeClient
	node.addTo(fs)
	node.addSecretTo(fs, "http.secret")
	asJSON := fs.Bool("json", false, "print JSON")
	passOn(fs, query, "vhost", "the queue's `VHOST` (default /)")
	for name, usage := range c.flags {
		passOn(fs, query, name, usage)
	}
	if code, ok := env.Parse(fs, args); !ok {
		return code
	}
	names := strings.Fields(strings.ToLower(c.arguments))
	if fs.NArg() != len(names) {
		return env.Misused("takes %s after its flags", c.arguments)
	}
	for i, name := range names {
		query.Set(name, fs.Arg(i))
	}
	answer, err := node.ask(ctx, http.MethodPost, "/queue/"+c.name+"?"+query.Encode())
	if err != nil {
		return env.Failed(err)
	}
	out := env.Stdout
	if *asJSON {
		_, err = out.Write(answer)
		out = io.Discard
	}
	if err := cmp.Or(err, c.print(out, answer)); err != nil {
		return env.Failed(err)
	}
	return ExitOK
}

// passOn adds a flag that sets the query's parameter of the same name.
func passOn(fs *flag.FlagSet, query url.Values, name, usage string) {
	fs.Func(name, usage, func(value string) error {
		query.Set(name, value)
		return nil
	})
}

func printLine(line string) func(io.Writer, []byte) error {
	return func(w io.Writer, _ []byte) error {
		_, err := fmt.Fprintln(w, line)
		return err
	}
}

// printPeeked quotes all that a publisher wrote, so that a message cannot control the terminal.
func printPeeked(w io.Writer, answer []byte) error {
	var peeked queueapi.Peeked
	decoder := json.NewDecoder(bytes.NewReader(answer))
	decoder.UseNumber() // a float would round 64-bit headers
	if err := decoder.Decode(&peeked); err != nil {
		return err
	}
	for _, m := range peeked.Messages {
		properties, err := json.Marshal(m.Properties)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "partition %d, offset %d, %s, exchange %q, routing key %q\n  properties: %s\n  body (%d bytes, %s): %q\n",
			m.Partition, m.Offset, time.UnixMilli(m.Time).UTC().Format(time.RFC3339), m.Exchange, m.RoutingKey,
			properties, m.BodyBytes, m.BodyEncoding, m.Body)
	}
	rest := "no more are ready"
	if peeked.More {
		rest = "more are ready"
	}
	_, err := fmt.Fprintf(w, "%d shown, %s\n", len(peeked.Messages), rest)
	return err
}

func printRedriven(w io.Writer, answer []byte) error {
	var r queue.Redriven
	if err := json.Unmarshal(answer, &r); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "moved %d; passed over %d from other queues and %d without an origin\n", r.Moved, r.OtherOrigin, r.NoOrigin)
	if r.OriginFull+r.OriginGone > 0 {
		return fmt.Errorf("%d stay because their queue is full, and %d because it is gone", r.OriginFull, r.OriginGone)
	}
	return err
}
