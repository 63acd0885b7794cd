package config

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Remote is another broker that links may dial.
type Remote struct {
	Address string // HOST:PORT, as links name it
	// CA, Cert and Key name PEM files. Without CA, the remote's certificate is verified with the
	// system's CAs.
	CA, Cert, Key string
}

// remotes is the list of the addresses that links may dial.
type remotes struct{ to *[]Remote }

func (v remotes) parse(string) error { panic("remotes must be parsed as YAML") }

// text omits the file paths, because cluster nodes compare the result.
func (v remotes) text() string {
	var addresses []string
	for _, r := range *v.to {
		addresses = append(addresses, r.Address)
	}
	slices.Sort(addresses)
	return "[" + strings.Join(addresses, ", ") + "]"
}

func (v remotes) allowed() string {
	return `a list of HOST:PORT, or of entries like {address: "partner.example:5671", ca: ca.pem, cert: us.pem, key: us.key}`
}

func (v remotes) check() error {
	for i, r := range *v.to {
		host, port, err := net.SplitHostPort(r.Address)
		number, _ := strconv.ParseUint(port, 10, 16)
		switch {
		case err != nil || host == "" || number == 0 || strings.ContainsAny(host, "/@*"):
			return fmt.Errorf("the address of entry %d is not HOST:PORT", i+1) // it may be a URI with a password
		case (r.Cert == "") != (r.Key == ""):
			return fmt.Errorf("%s needs both cert and key, or neither", r.Address)
		case slices.ContainsFunc((*v.to)[:i], func(earlier Remote) bool { return strings.EqualFold(earlier.Address, r.Address) }):
			return fmt.Errorf("%s is listed twice", r.Address)
		}
	}
	return nil
}

func (v remotes) parseNode(n *yaml.Node, file string) error {
	var all []Remote
	if n.Kind == yaml.ScalarNode && !isNull(n) {
		for address := range strings.FieldsFuncSeq(n.Value, func(r rune) bool { return r == ',' || r == ' ' }) {
			all = append(all, Remote{Address: address})
		}
	} else if n.Kind != yaml.SequenceNode {
		return fmt.Errorf("%s: not a list", at(file, n.Line))
	}
	for _, e := range n.Content {
		r, err := parseRemote(e)
		if err != nil {
			return fmt.Errorf("%s: %w", at(file, e.Line), err)
		}
		all = append(all, r)
	}
	*v.to = all
	return nil
}

func parseRemote(n *yaml.Node) (r Remote, err error) {
	if n.Kind == yaml.ScalarNode {
		return Remote{Address: n.Value}, nil
	}
	fields := map[string]*string{"address": &r.Address, "ca": &r.CA, "cert": &r.Cert, "key": &r.Key}
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		name, value := n.Content[i].Value, n.Content[i+1]
		switch to := fields[name]; {
		case to == nil:
			return r, fmt.Errorf("unknown key %q of a remote%s", name, hint(name, []string{"address", "ca", "cert", "key"}))
		case *to != "":
			return r, fmt.Errorf("%s is set a second time", name)
		case value.Kind != yaml.ScalarNode || isNull(value):
			return r, fmt.Errorf("%s needs one value", name)
		default:
			*to = value.Value
		}
	}
	return r, nil
}

func (v remotes) write(w *writer, indent int) {
	if len(*v.to) == 0 {
		w.b.WriteString(" []\n")
		return
	}
	w.b.WriteByte('\n')
	for _, r := range *v.to {
		fields := "address: " + strconv.Quote(r.Address)
		for _, f := range [][2]string{{"ca", r.CA}, {"cert", r.Cert}, {"key", r.Key}} {
			if f[1] != "" {
				fields += ", " + f[0] + ": " + strconv.Quote(f[1])
			}
		}
		w.line(indent, "- {%s}", fields)
	}
}
