package management

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/internal/mosquitto"
	"github.com/polylog-broker/polylog/gateway/internal/textfile"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// MosquittoFileMax bounds the bytes of an ACL file or a password file.
const MosquittoFileMax = 32 << 20

// These are about the memory that a line of an ACL file and of a password file becomes.
const ruleBytes, userBytes = 256, 768

// readLines returns the body, once the budget has room for what its lines become.
func (c *call) readLines(lineBytes int) ([]byte, error) {
	file, err := textfile.Decode(c.body)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	lines := bytes.Count(file, []byte("\n")) + bytes.Count(file, []byte("\r")) - bytes.Count(file, []byte("\r\n"))
	return file, c.holdMore(lineBytes * lines)
}

func (c *call) getMQTTACL() (any, error) {
	return object{"file": mosquitto.FormatACL(c.table.MQTTACL(c.vhost))}, nil
}

func (c *call) deleteMQTTACL() (any, error) {
	return noContent, c.table.SetMQTTACL(c.ctx, c.by(), c.vhost, nil)
}

// putMQTTACL replaces a vhost's MQTT rules with those of the ACL file in the body.
func (c *call) putMQTTACL() (any, error) {
	file, err := c.readLines(ruleBytes)
	if err != nil {
		return nil, err
	}
	acl, warnings, err := mosquitto.ParseACL(file)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	rules, unknown := 0, []string{}
	for name, own := range acl {
		rules += len(own)
		if _, exists := c.table.User(name); !exists && (&access.User{Name: name}).Check() == nil {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > 0 {
		warnings = append(warnings, fmt.Sprintf("%d users of the file do not exist yet, such as %q", len(unknown), slices.Min(unknown)))
	}
	return object{"imported": rules, "warnings": orEmpty(warnings)}, c.table.SetMQTTACL(c.ctx, c.by(), c.vhost, acl)
}

// importPasswords adds the users of the password file in the body. mosquitto.Clash decides on a
// name that is taken.
func (c *call) importPasswords() (any, error) {
	file, err := c.readLines(userBytes)
	if err != nil {
		return nil, err
	}
	passwords, err := mosquitto.ParsePasswords(file)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	names := slices.Sorted(maps.Keys(passwords))
	clashes, leftOut := map[string]string{}, map[string]bool{}
	err = c.table.SetUsers(c.ctx, c.by(), names, func(u *access.User, exists bool) error {
		delete(clashes, u.Name) // the change is planned again after a conflict
		delete(leftOut, u.Name)
		if exists {
			isLeftOut, warning := mosquitto.Clash(*u, passwords[u.Name])
			if warning != "" {
				clashes[u.Name] = warning
			}
			if isLeftOut {
				leftOut[u.Name] = true
				return nil
			}
		}
		passwords[u.Name].Set(u)
		return nil
	})
	return object{"imported": len(names) - len(leftOut), "warnings": orEmpty(slices.Sorted(maps.Values(clashes)))}, err
}
