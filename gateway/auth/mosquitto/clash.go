package mosquitto

import (
	"fmt"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Clash decides what happens to a password file's user whose name already exists. The two may be
// different people, so a user with tags keeps its password: a device's password must not open the
// management API. The warning is empty if the user came from an earlier import.
func Clash(known access.User, password auth.Password) (isLeftOut bool, warning string) {
	imported := access.User{}
	password.Set(&imported)
	switch {
	case known.Fixed:
		return true, fmt.Sprintf("the user %q is left out, because the broker's settings define it", known.Name)
	case known.Hash == imported.Hash:
		return false, ""
	case len(known.Tags) > 0:
		return true, fmt.Sprintf("the user %q is left out, because a user of that name has the tags %q here and keeps its password; "+
			"an ACL file's lines for that name apply to it, so rename one of the two", known.Name, known.Tags)
	case known.Algorithm != auth.Mosquitto:
		return false, fmt.Sprintf("the user %q exists here: the file's password replaces its own, and it keeps its rights", known.Name)
	}
	return false, ""
}
