// Package shell interprets the health checks that container engines pass to /bin/sh, because the
// image has no shell. It supports words, quotes, $NAME, the operators &&, || and ;, redirection to
// /dev/null, 2>&1, and the commands exit, true and false.
//
// Any other syntax is rejected before anything runs, so a misinterpreted check can never pass.
package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

// These are the exit statuses of sh(1).
const (
	exitSyntax   = 2
	exitNotFound = 127
)

type command struct {
	after              string // the operator before the command, or ""
	words              []string
	mutesOut, mutesErr bool
}

func Run(ctx context.Context, line string, stdout, stderr io.Writer) (status int) {
	commands, err := parse(line)
	if err != nil {
		fmt.Fprintf(stderr, "sh: %v: Polylog's image has no real shell; use the check 'polylog ready'\n", err)
		return exitSyntax
	}
	for _, c := range commands {
		if c.after == "&&" && status != 0 || c.after == "||" && status == 0 {
			continue
		}
		switch c.words[0] {
		case "exit":
			if len(c.words) > 1 {
				if status, err = strconv.Atoi(c.words[1]); err != nil {
					return exitSyntax
				}
			}
			return status
		case "true":
			status = 0
		case "false":
			status = 1
		default:
			status = c.run(ctx, stdout, stderr)
		}
	}
	return status
}

func (c command) run(ctx context.Context, stdout, stderr io.Writer) int {
	program := exec.CommandContext(ctx, c.words[0], c.words[1:]...)
	// With nil, package exec would open /dev/null, which a sandbox may lack.
	program.Stdin, program.Stdout, program.Stderr = os.Stdin, io.Discard, io.Discard
	if !c.mutesOut {
		program.Stdout = stdout
	}
	if !c.mutesErr {
		program.Stderr = stderr
	}
	err := program.Run()
	if ended, is := errors.AsType[*exec.ExitError](err); is {
		return max(ended.ExitCode(), 1) // the exit code is -1 after a signal
	} else if err != nil {
		fmt.Fprintf(stderr, "sh: %s: not found in Polylog's image; use the check 'polylog ready'\n", c.words[0])
		return exitNotFound
	}
	return 0
}

const variable = `\$\w+|\$\{\w+\}`

var (
	operator    = regexp.MustCompile(`^(&&|\|\||;|\n)`)
	redirection = regexp.MustCompile(`^(?:([12&]?)>[ \t]*/dev/null\b|2>&1\b)`)
	// piece is a part of a word: in single quotes, in double quotes, a variable, or plain.
	piece = regexp.MustCompile(`^(?:'[^']*'|"(?:[^"\\$\x60]|` + variable + `)*"|` + variable + `|[\w@%+=:,./-]+)`)
)

func parse(line string) (commands []command, _ error) {
	var c command
	for rest := line + "\n"; ; {
		if rest = strings.TrimLeft(rest, " \t"); rest == "" {
			break
		}
		if op := operator.FindString(rest); op != "" {
			if len(c.words) > 0 {
				commands, c = append(commands, c), command{after: op}
			} else if op != "\n" {
				return nil, fmt.Errorf("missing command before %q", op)
			}
			rest = rest[len(op):]
			continue
		}
		if r := redirection.FindStringSubmatch(rest); r != nil {
			if r[0] == "2>&1" {
				c.mutesErr = c.mutesOut
			} else {
				c.mutesOut, c.mutesErr = c.mutesOut || r[1] != "2", c.mutesErr || r[1] == "2" || r[1] == "&"
			}
			rest = rest[len(r[0]):]
			continue
		}
		word, length := readWord(rest)
		if length == 0 {
			return nil, fmt.Errorf("cannot run %q", rest[:1]) // the rest may hold a password
		}
		if word != "" || rest[0] != '$' {
			c.words = append(c.words, word)
		}
		rest = rest[length:]
	}
	if c.after == "&&" || c.after == "||" {
		return nil, fmt.Errorf("no command follows %q", c.after)
	}
	return commands, nil
}

// readWord returns the word at the start of a text, and its length there. The value of a variable
// stays one word.
func readWord(text string) (word string, length int) {
	for {
		p := piece.FindString(text[length:])
		switch length += len(p); {
		case p == "":
			return word, length
		case p[0] == '\'':
			word += p[1 : len(p)-1]
		default:
			word += os.ExpandEnv(strings.Trim(p, `"`))
		}
	}
}
