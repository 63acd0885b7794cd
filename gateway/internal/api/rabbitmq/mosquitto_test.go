package rabbitmq

import (
	"strings"
	"testing"
)

func TestPasswordFileDoesNotTakeOverAUserWithTags(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.addUser("admin", "administrator", "-")
	f.addUser("app", "", "-")
	line := ":$6$c2FsdA==$" + strings.Repeat("A", 86) + "==\n"
	file := "admin" + line + "guest" + line + "app" + line + "device" + line
	f.want(200, "POST polylog/mosquitto-users", file, `"imported":2`, `\"admin\" is left out`, `\"guest\" is left out`, `\"app\" exists here`)
	f.as("admin").want(200, "GET users/app", ``, `"hashing_algorithm":"mosquitto"`)
	f.want(200, "POST polylog/mosquitto-users", "app"+line+"device"+line, `"imported":2`, `"warnings":[]`)
}
