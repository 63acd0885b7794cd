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

func TestAnswersToTheMosquittoImporterHaveFields(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(200, "POST polylog/imports/%2F/retained", `[{"Topic":"Iw==","Payload":"YQ=="}]`,
		`"warnings":["the retained message of \"#\" is left out: `, `"left":[{"object":"the retained message of \"#\"","reason":"`)
	f.want(200, "PUT polylog/mosquitto-acl/%2F", "user nobody\ntopic read a\n", `"file_warnings":[]`, `"unknown_users":1`, `"warnings":["1 users`)
}
