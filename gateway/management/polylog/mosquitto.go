package polylog

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/auth/mosquitto"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/textfile"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// MosquittoFileMax bounds the bytes of an ACL file or a password file.
const MosquittoFileMax = 32 << 20

// These constants estimate the memory that one parsed line of an ACL file or a password file takes.
const ruleBytes, userBytes = 256, 768

// readLines returns the body, once the budget has granted the memory for its parsed lines.
func (c *call) readLines(lineBytes int) ([]byte, error) {
	file := c.Body
	if err := textfile.Check(file); err != nil {
		return nil, api.BadRequest("%v", err)
	}
	lines := bytes.Count(file, []byte("\n")) + bytes.Count(file, []byte("\r")) - bytes.Count(file, []byte("\r\n"))
	return file, c.HoldMore(lineBytes * lines)
}

func (c *call) getMQTTACL() (any, error) {
	return object{"file": mosquitto.FormatACL(c.Table.MQTTACL(c.Vhost))}, nil
}

func (c *call) deleteMQTTACL() (any, error) {
	return api.NoContent, c.Table.SetMQTTACL(c.Ctx, c.By(), c.Vhost, nil)
}

// putMQTTACL replaces a vhost's MQTT rules with those of the ACL file in the body.
func (c *call) putMQTTACL() (any, error) {
	file, err := c.readLines(ruleBytes)
	if err != nil {
		return nil, err
	}
	acl, warnings, err := mosquitto.ParseACL(file)
	if err != nil {
		return nil, api.BadRequest("%v", err)
	}
	rules, unknown := 0, []string{}
	for name, own := range acl {
		rules += len(own)
		if _, exists := c.Table.User(name); !exists && (&access.User{Name: name}).Check() == nil {
			unknown = append(unknown, name)
		}
	}
	answer := object{"imported": rules, "file_warnings": api.OrEmpty(warnings), "unknown_users": len(unknown)}
	if len(unknown) > 0 {
		warnings = append(warnings, fmt.Sprintf("%d users of the file do not exist yet, such as %q", len(unknown), slices.Min(unknown)))
	}
	answer["warnings"] = api.OrEmpty(warnings)
	return answer, c.Table.SetMQTTACL(c.Ctx, c.By(), c.Vhost, acl)
}

// importPasswords adds the users of the password file in the body. mosquitto.Clash decides what
// happens to a name that already exists.
func (c *call) importPasswords() (any, error) {
	file, err := c.readLines(userBytes)
	if err != nil {
		return nil, err
	}
	passwords, err := mosquitto.ParsePasswords(file)
	if err != nil {
		return nil, api.BadRequest("%v", err)
	}
	names := slices.Sorted(maps.Keys(passwords))
	clashes, leftOut := map[string]string{}, map[string]bool{}
	err = c.Table.SetUsers(c.Ctx, c.By(), names, func(u *access.User, exists bool) error {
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
	return object{"imported": len(names) - len(leftOut), "warnings": api.OrEmpty(slices.Sorted(maps.Values(clashes)))}, err
}
