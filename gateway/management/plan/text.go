package plan

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var plainWord = regexp.MustCompile(`^[\w./:+-][\w./:+,=@-]*$`)

// Quote returns a text as a single POSIX shell word, without control characters.
func Quote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	// In fish, a backslash would escape the closing quote.
	if !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError || r == '\\' }) {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	// A shell that lacks $'...' still reads one harmless word, because the text has no quote.
	quoted := []byte("$'")
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' || c == '!' {
			quoted = fmt.Appendf(quoted, `\%03o`, c)
		} else {
			quoted = append(quoted, c)
		}
	}
	return string(quoted) + "'"
}

func (c Command) String() string {
	words := []string{"polylog"}
	for _, word := range c {
		if strings.Contains(word, "\x00") { // a shell would truncate the word, which would then name something else
			return "# use the HTTP API for this step, because a shell cannot pass " + Quote(word)
		}
		words = append(words, Quote(word))
	}
	return strings.Join(words, " ")
}

// JoinCommands replaces the arguments of each command with one element, its line for a shell.
func (p *Plan) JoinCommands() {
	p.rewrite(func(c Command) Command { return Command{c.String()} })
}

// AddFlags adds flags to each command. They go first if it has "--", which ends the flags.
func (p *Plan) AddFlags(flags []string) {
	p.rewrite(func(c Command) Command {
		if !slices.Contains(c, "--") {
			return slices.Concat(c, flags)
		}
		return slices.Insert(c, slices.IndexFunc(c, func(word string) bool { return strings.HasPrefix(word, "-") }), flags...)
	})
}

func (p *Plan) rewrite(change func(Command) Command) {
	each := func(lists ...[]Command) {
		for _, commands := range lists {
			for i, c := range commands {
				commands[i] = change(c)
			}
		}
	}
	for _, v := range p.Vhosts {
		each(v.Setup, v.Finish)
		for _, s := range v.Queues {
			each(s.Share, s.Scale, s.Switch, s.Rollback)
		}
	}
}

func (p *Plan) Print(to io.Writer) error {
	w := bufio.NewWriter(to)
	if len(p.Vhosts) == 0 {
		fmt.Fprintln(w, "there are no queues to switch")
	}
	for _, v := range p.Vhosts {
		if v.Migration != "" {
			fmt.Fprintln(w, v.Migration)
		}
	}
	for i, v := range p.Vhosts {
		if i > 0 {
			fmt.Fprintln(w)
		}
		login := "Kafka clients log in with the same user name and password as AMQP clients"
		if v.Name != topic.DefaultNamespace {
			login += ", but put the vhost before the name, as in " + Quote(v.Login)
		}
		fmt.Fprintf(w, "Vhost %s: %s\n", Quote(v.Name), login)
		printSection(w, "Done", "", v.Done)
		if v.BeforeSetup != "" {
			fmt.Fprintln(w, v.BeforeSetup)
		}
		printSection(w, "Setup", "", v.Setup)
		for _, s := range v.Queues {
			s.print(w)
		}
		printSection(w, "Producers, by exchange and routing key", "", v.Producers)
		printSection(w, "Recent AMQP publishers, by exchange and routing key", "", v.Publishers)
		printSection(w, "Finish, when all consumers and producers have switched", "", v.Finish)
		printSection(w, "Notes", "- ", v.Notes)
	}
	return w.Flush()
}

func printSection[T any](w io.Writer, heading, label string, lines []T) {
	if len(lines) > 0 {
		fmt.Fprintln(w, heading)
	}
	printLines(w, label, lines)
}

func printLines[T any](w io.Writer, label string, lines []T) {
	for _, line := range lines {
		fmt.Fprintf(w, "  %s%v\n", label, line)
	}
}

func (s *Service) print(w io.Writer) {
	if s.Stays == "link" {
		fmt.Fprintf(w, "Queue %s stays: a shovel or federation link uses it\n", Quote(s.Name))
		return
	}
	if s.Stays != "" {
		fmt.Fprintf(w, "Queue %s stays: it is a %s queue\n", Quote(s.Name), s.Stays)
		printLines(w, "", s.Advice)
		return
	}
	state := ""
	if s.Done {
		state = " has switched"
	} else if s.DeadLetters {
		state = " is a dead-letter queue, so its switch is optional"
	}
	indent, topics := "", strings.Join(s.Topics, ", ")
	if s.Share == nil {
		fmt.Fprintf(w, "Queue %s%s: group %s reads %s\n", Quote(s.Name), state, Quote(s.Group), topics)
	} else {
		fmt.Fprintf(w, "Queue %s%s: share group %s reads %s\n", Quote(s.Name), state, Quote(s.Group), topic.KafkaName(s.Name))
		printLines(w, "prepare:  ", s.Share)
		if !s.Done {
			fmt.Fprintln(w, "  switch:   "+s.ShareSwitch)
		}
		fmt.Fprintln(w, "  rollback: start the AMQP workers again")
	}
	if s.Share != nil && !s.Shared {
		fmt.Fprintf(w, "  keeps:    %s\n  or, as a consumer group that reads %s:\n", strings.Join(s.keeps(), ", "), topics)
		indent = "  "
	}
	printLines(w, indent+"switch:   ", s.Switch)
	printLines(w, indent+"rollback: ", s.Rollback)
	if len(s.Loses) > 0 {
		fmt.Fprintf(w, "  %sloses:    %s\n", indent, strings.Join(s.Loses, ", "))
	}
	printLines(w, indent+"to scale, if no reader of the topic needs order: ", s.Scale)
	printLines(w, indent, s.Advice)
}

func (p Producer) String() string {
	keys, record := "any other key", "record key = routing key"
	if p.Key != "" {
		keys = Quote(p.Key)
	}
	switch header, isHeader := strings.CutPrefix(p.RouteKey, "header:"); {
	case isHeader:
		record = "header " + Quote(header) + " = routing key"
	case p.RouteKey == fromTopic:
		record = "any record key"
	case p.RouteKey == fromPartition:
		record = "partition = the number in the routing key"
	}
	return fmt.Sprintf("%s, %s: topic %s, %s", quoteExchange(p.Exchange), keys, p.Topic, record)
}
