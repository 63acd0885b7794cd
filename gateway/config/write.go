package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"

	"golang.org/x/crypto/bcrypt"
)

// Write prints the configuration as YAML that Load reads back. It prints no secret, and passwords
// as their hashes. Comments at the top name the logins that would fail with the result.
func (c *Config) Write(out io.Writer) error {
	w := &writer{hidePasswords: true}
	w.lostLogins(c)
	w.config(c)
	if w.err != nil {
		return w.err
	}
	_, err := w.b.WriteTo(out)
	return err
}

// WriteExample prints the defaults as YAML with a comment above each key. The keys are commented
// out too, so that a saved copy follows later defaults.
func WriteExample(out io.Writer) error {
	w := &writer{comments: true}
	w.b.WriteString(exampleHead)
	w.config(Default())
	_, err := w.b.WriteTo(out)
	return err
}

const exampleHead = `# The configuration of Polylog: every key, commented out, with its default. A broker needs no configuration file.
# To change a key, remove the # before it. The other keys then follow the defaults of later releases.
# An environment variable overrides a key (POLYLOG_AMQP_LISTEN overrides amqp.listen), and a flag overrides both.
#
# Sizes are whole numbers of B, KiB, MiB, GiB, TiB, kB, MB, GB or TB. Durations are numbers of ms, s, m, h or d.
#
# Printed by: polylog config -example

`

type writer struct {
	b             bytes.Buffer
	comments      bool
	hidePasswords bool
	err           error
}

func (w *writer) line(indent int, format string, args ...any) {
	fmt.Fprintf(&w.b, "%*s"+format+"\n", append([]any{indent, ""}, args...)...)
}

// lostLogins prints a comment for each kind of login that works with c, but not with the printed
// configuration.
func (w *writer) lostLogins(c *Config) {
	var hashed []string
	for _, u := range c.Users {
		if u.PasswordHash == "" {
			hashed = append(hashed, u.Name)
		}
	}
	if len(hashed) > 0 {
		w.line(0, "# These users need their password instead of its hash to log in to MQTT with SCRAM: %s", flow(hashed))
	}
	if c.sources["users"] == "" && c.Container.Guess {
		w.line(0, "# Remove users to admit guest and anonymous clients from the container's host.")
	}
}

func (w *writer) config(c *Config) {
	section := ""
	for i, s := range c.settings() {
		indent, name := 0, s.key
		in, rest, inSection := strings.Cut(s.key, ".")
		if inSection {
			indent, name = 2, rest
		} else {
			in = ""
		}
		begins := in != section || !inSection
		if begins && i > 0 && (w.comments || inSection || section != "") {
			w.b.WriteByte('\n')
		}
		if in != section && inSection {
			w.line(0, "%s:", in)
		}
		section = in
		if w.comments {
			w.comment(indent, s)
		}
		start := w.b.Len()
		if v, structured := s.to.(nodeValue); structured {
			fmt.Fprintf(&w.b, "%*s%s:", indent, "", name)
			v.write(w, indent+2)
		} else {
			w.line(indent, "%s: %s", name, scalar(s.to.text()))
		}
		if w.comments {
			w.commentOut(start, indent)
		}
	}
}

// commentOut puts a # before the lines that follow an offset. A section's own line is never among
// them, so a key works as soon as it is uncommented.
func (w *writer) commentOut(start, indent int) {
	text := string(w.b.Bytes()[start:])
	w.b.Truncate(start)
	for line := range strings.Lines(text) {
		w.b.WriteString(line[:indent] + "#" + line[indent:])
	}
}

const commentWidth = 110

func (w *writer) comment(indent int, s setting) {
	line := ""
	for _, word := range strings.Fields(s.help) {
		if line != "" && len(line)+1+len(word) > commentWidth {
			w.line(indent, "#%s", line)
			line = ""
		}
		line += " " + word
	}
	w.line(indent, "#%s", line)
	if _, structured := s.to.(nodeValue); !structured {
		w.line(indent, "# Allowed: %s.", s.to.allowed())
	}
}

func (w *writer) list(indent int, list []string) {
	if len(list) == 0 {
		w.b.WriteString(" []\n")
		return
	}
	w.b.WriteByte('\n')
	for _, e := range list {
		w.line(indent, "- %s", scalar(e))
	}
}

// hash returns the hash that is printed instead of a password.
func (w *writer) hash(password string) string {
	h, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil && w.err == nil {
		w.err = fmt.Errorf("hiding a password: %w", err)
	}
	return string(h)
}

// plain matches the strings that need no quotes in any version of YAML.
var (
	plain = regexp.MustCompile(`^(?:[A-Za-z/][A-Za-z0-9_./-]*|[0-9]+(?:[A-Za-z][A-Za-z0-9]*)?|[0-9.]+:[0-9]+)$`)
	magic = regexp.MustCompile(`(?i)^(?:y|n|yes|no|on|off|null|true|false)$|^[0-9]+[eExXoObB][0-9]*$|^[0-9]+:[0-5]?[0-9]$`)
)

// scalar formats one value. A value that needs quotes is written as JSON, which is valid YAML.
func scalar(s string) string {
	if s == "true" || s == "false" || plain.MatchString(s) && !magic.MatchString(s) {
		return s
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(s); err != nil {
		panic(err) // encoding a string cannot fail
	}
	return strings.TrimSpace(b.String())
}

// flow formats a list on one line.
func flow(list []string) string {
	words := make([]string, len(list))
	for i, e := range list {
		words[i] = scalar(e)
	}
	return "[" + strings.Join(words, ", ") + "]"
}
