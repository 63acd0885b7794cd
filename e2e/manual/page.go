package main

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// page is a page of the manual with the commands of all its sessions.
type page struct {
	name  string // the path from the project's root
	steps []step
	soaks bool   // it is too slow for `make conformance`
	peer  string // the real broker that runs beside it, or ""
}

var soakMark = regexp.MustCompile(`(?m)^<!-- make soak runs this page(?: beside (\w+))? -->$`)

// step is a command with the output that the page shows.
type step struct {
	line            int
	command, output string
}

// readPages returns the pages that have a session.
func readPages(tree fs.FS) ([]page, error) {
	var names []string
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md"} {
		found, err := fs.Glob(tree, pattern)
		if err != nil {
			return nil, err
		}
		names = append(names, found...)
	}
	var pages []page
	for _, name := range append([]string{"README.md"}, names...) {
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return nil, err
		}
		steps, err := parse(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if len(steps) > 0 {
			p := page{name: name, steps: steps}
			if mark := soakMark.FindSubmatch(text); mark != nil {
				p.soaks, p.peer = true, string(mark[1])
			}
			pages = append(pages, p)
		}
	}
	return pages, nil
}

const indent = "    "

var hereDocument = regexp.MustCompile(`(?:^|[^<])<<['"]?([A-Z]+)\b`)

func parse(text string) ([]step, error) {
	var steps []step
	inSession, isPasted := false, false
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		text, indented := strings.CutPrefix(lines[i], indent)
		switch {
		case strings.HasPrefix(lines[i], "```"):
			inSession, isPasted = false, lines[i] == "```sh session"
		case isPasted:
			steps = append(steps, step{line: i + 1, command: lines[i], output: "..."})
		case indented && strings.HasPrefix(text, "$ "):
			command, err := readCommand(lines[i:])
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", i+1, err)
			}
			steps = append(steps, step{line: i + 1, command: command})
			inSession = true
			i += strings.Count(command, "\n")
		case strings.HasPrefix(strings.TrimSpace(text), "$ "):
			return nil, fmt.Errorf("line %d: this command would not be run; indent it by four spaces", i+1)
		case !indented && text != "":
			inSession = false
		case inSession:
			steps[len(steps)-1].output += text + "\n"
		}
	}
	return steps, nil
}

// readCommand returns the command that begins in the first line, with its continuation lines and
// its here-document.
func readCommand(lines []string) (string, error) {
	var command []string
	end := "" // the word that ends the here-document
	for _, line := range lines {
		text, indented := strings.CutPrefix(line, indent)
		if !indented && text != "" {
			break
		}
		command = append(command, text)
		if m := hereDocument.FindStringSubmatch(text); m != nil && end == "" {
			end = m[1]
		}
		if end != "" && text == end || end == "" && !strings.HasSuffix(text, `\`) {
			return strings.TrimPrefix(strings.Join(command, "\n"), "$ "), nil
		}
	}
	return "", fmt.Errorf("the block ends within the command %s", command[0])
}

var (
	// looks matches the commands that change nothing. They show the effects of acknowledgements and
	// of background work, for which no client waits.
	looks = regexp.MustCompile(`^(polylog \w+ (show|list|peek|explain|status)|curl)\b`)
	// sends matches the options with which curl changes something.
	sends = regexp.MustCompile(`^curl\b(?s:.*)\s(-[a-zA-Z]*[XdTF]|--(request|data|json|form|upload))`)
)

// repeatable reports whether the command is run again until its output is right.
func (s step) repeatable() bool {
	first, _, _ := strings.Cut(s.command, "\n")
	return strings.HasSuffix(first, "# after a moment") || looks.MatchString(s.command) && !sends.MatchString(s.command)
}

var spaceAtLineEnd = regexp.MustCompile(`(?m)[ \t\r]+$`)

// shows reports whether the page shows the given output. Space at the end of lines does not count.
func (s step) shows(output string) bool {
	trim := func(text string) string { return strings.TrimSpace(spaceAtLineEnd.ReplaceAllString(text, "")) }
	pattern := strings.ReplaceAll(regexp.QuoteMeta(trim(s.output)), `\.\.\.`, `.*`)
	return regexp.MustCompile(`^(?s:` + pattern + `)$`).MatchString(trim(output))
}
