package config

import (
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v4"
	"golang.org/x/crypto/bcrypt"

	"github.com/polylog-broker/polylog/internal/spelling"
)

type vhosts struct{ to *[]string }

func (v vhosts) parse(string) error { panic("vhosts must be parsed as YAML") }
func (v vhosts) text() string       { return flow(*v.to) }
func (v vhosts) allowed() string    { return "a list of names, at least one" }
func (v vhosts) check() error {
	if len(*v.to) == 0 {
		return errors.New("empty")
	}
	return checkNames(*v.to)
}

func (v vhosts) parseNode(n *yaml.Node, file string) (err error) {
	*v.to, err = names(n, file)
	return err
}

func (v vhosts) write(w *writer, indent int) { w.list(indent, *v.to) }

func names(n *yaml.Node, file string) ([]string, error) {
	if n.Kind != yaml.SequenceNode {
		return nil, fmt.Errorf("%s: not a list", at(file, n.Line))
	}
	list := []string{}
	for _, e := range n.Content {
		if e.Kind != yaml.ScalarNode || isNull(e) {
			return nil, fmt.Errorf("%s: not a name", at(file, e.Line))
		}
		list = append(list, e.Value)
	}
	return list, nil
}

func checkNames(list []string) error {
	for i, name := range list {
		switch {
		case name == "" || len(name) > 255: // AMQP sends vhosts and users as short strings
			return fmt.Errorf("%q has %d bytes; the allowed range is 1 to 255", name, len(name))
		case slices.Contains(list[:i], name):
			return fmt.Errorf("%q is listed twice", name)
		}
	}
	return nil
}

// passwordMax is the longest password that bcrypt accepts, in bytes.
const passwordMax = 72

type users struct{ to *[]User }

func (v users) parse(string) error { panic("users must be parsed as YAML") }
func (v users) text() string       { return fmt.Sprintf("%d users", len(*v.to)) }
func (v users) allowed() string {
	return "a list of users with name, password or password_hash, vhosts, permissions, tags, loopback_only"
}

func (v users) check() error {
	list := make([]string, len(*v.to))
	for i, u := range *v.to {
		list[i] = u.Name
		switch {
		case (u.Password == "") == (u.PasswordHash == ""):
			return fmt.Errorf("the user %q must have one of password and password_hash", u.Name)
		case len(u.Password) > passwordMax:
			return fmt.Errorf("the password of the user %q has %d bytes, at most %d are allowed", u.Name, len(u.Password), passwordMax)
		case u.PasswordHash != "":
			if _, err := bcrypt.Cost([]byte(u.PasswordHash)); err != nil {
				return fmt.Errorf("password_hash of the user %q is not a bcrypt hash like $2a$10$... (%w)", u.Name, err)
			}
		}
		if err := checkNames(u.Vhosts); err != nil {
			return fmt.Errorf("vhosts of the user %q: %w", u.Name, err)
		}
		if err := checkNames(u.Tags); err != nil {
			return fmt.Errorf("tags of the user %q: %w", u.Name, err)
		}
		if err := checkPermissions(u.Permissions); err != nil {
			return fmt.Errorf("permissions of the user %q: %w", u.Name, err)
		}
	}
	return checkNames(list)
}

func (v users) parseNode(n *yaml.Node, file string) error {
	if n.Kind != yaml.SequenceNode {
		return fmt.Errorf("%s: not a list", at(file, n.Line))
	}
	list := []User{}
	for _, e := range n.Content {
		u, err := parseUser(e, file)
		if err != nil {
			return err
		}
		list = append(list, u)
	}
	*v.to = list
	return nil
}

var userKeys = []string{"name", "password", "password_hash", "vhosts", "permissions", "tags", "loopback_only"}

// parseUser reads one user. Missing keys get the defaults for a user of that name.
func parseUser(n *yaml.Node, file string) (User, error) {
	u := User{Vhosts: []string{AnyVhost}}
	if n.Kind != yaml.MappingNode {
		return u, fmt.Errorf("%s: a user is a mapping with the keys name, password and so on", at(file, n.Line))
	}
	hasLoopback, seen := false, map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		k, v := n.Content[i], n.Content[i+1]
		word := ""
		var err error
		switch {
		case seen[k.Value]:
			return u, fmt.Errorf("%s: %s is set a second time", at(file, k.Line), k.Value)
		case k.Value == "vhosts":
			u.Vhosts, err = names(v, file)
		case k.Value == "tags":
			u.Tags, err = names(v, file)
		case k.Value == "permissions":
			u.Permissions, err = parsePermissions(v, file)
		case isNull(v) && !slices.Contains(userKeys, k.Value): // the key may be a part of a password
			return u, fmt.Errorf("%s: a key of a user has no value; a space must follow a colon, "+
				"and a password with a comma needs quotes", at(file, k.Line))
		case v.Kind != yaml.ScalarNode || isNull(v):
			return u, fmt.Errorf("%s: %s needs one value", at(file, k.Line), k.Value)
		default:
			word = v.Value
		}
		if err != nil {
			return u, fmt.Errorf("%s: %w", k.Value, err)
		}
		seen[k.Value] = true
		switch k.Value {
		case "vhosts", "tags", "permissions":
		case "name":
			u.Name = word
		case "password":
			u.Password = word
		case "password_hash":
			u.PasswordHash = word
		case "loopback_only":
			hasLoopback = true
			if err := (yes{&u.LoopbackOnly}).parse(word); err != nil {
				return u, fmt.Errorf("%s: loopback_only is %q: %w", at(file, k.Line), word, err)
			}
		default:
			near := spelling.Nearest(k.Value, userKeys)
			if near == "" {
				return u, fmt.Errorf("%s: unknown key %q of a user", at(file, k.Line), k.Value)
			}
			return u, fmt.Errorf("%s: unknown key %q of a user, did you mean %q?", at(file, k.Line), k.Value, near)
		}
	}
	if seen["permissions"] && !seen["vhosts"] {
		u.Vhosts = []string{} // the default would grant full access to every vhost without a permission
	}
	if !hasLoopback {
		u.LoopbackOnly = u.Name == GuestUser
	}
	return u, nil
}

func (v users) write(w *writer, indent int) {
	if len(*v.to) == 0 {
		w.b.WriteString(" []\n")
		return
	}
	w.b.WriteByte('\n')
	for _, u := range *v.to {
		w.line(indent, "- name: %s", scalar(u.Name))
		switch {
		case u.PasswordHash != "":
			w.line(indent+2, "password_hash: %s", scalar(u.PasswordHash))
		case w.hidePasswords:
			w.line(indent+2, "password_hash: %s", scalar(w.hash(u.Password)))
		default:
			w.line(indent+2, "password: %s", scalar(u.Password))
		}
		w.line(indent+2, "vhosts: %s", flow(u.Vhosts))
		writePermissions(w, indent+2, u.Permissions)
		if u.Tags != nil {
			w.line(indent+2, "tags: %s", flow(u.Tags))
		}
		w.line(indent+2, "loopback_only: %t", u.LoopbackOnly)
	}
}
