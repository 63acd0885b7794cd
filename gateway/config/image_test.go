package config

import (
	"slices"
	"testing"
)

func TestOnlyTheImageTakesRabbitMQsVariables(t *testing.T) {
	t.Parallel()
	env := []string{DefaultUserEnv + "=app", DefaultPasswordEnv + "=a=b", DefaultVhostEnv + "=shop"}
	if c, err := Load("", env, nil); err != nil || c.Users[0].Name != GuestUser || len(c.Vhosts) != 1 {
		t.Errorf("outside the image: %v", err)
	}
	c, err := Load("", append(env, "POLYLOG_CONTAINER_GUESS=true"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if u := c.Users[0]; len(c.Users) != 1 || u.Name != "app" || u.Password != "a=b" || u.LoopbackOnly || !slices.Contains(c.Vhosts, "shop") {
		t.Errorf("the users are %+v, the vhosts %q", c.Users, c.Vhosts)
	}
}
