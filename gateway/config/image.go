package config

import (
	"cmp"
	"slices"
	"strings"
)

// The variables with which RabbitMQ's image gets its first user and vhost.
const (
	DefaultUserEnv     = "RABBITMQ_DEFAULT_USER"
	DefaultPasswordEnv = "RABBITMQ_DEFAULT_PASS"
	DefaultVhostEnv    = "RABBITMQ_DEFAULT_VHOST"
)

// readImageEnv takes those variables. Only the image does, which sets container.guess: elsewhere
// they may be meant for a RabbitMQ beside this broker.
func (l *loader) readImageEnv(environ []string) {
	c, env := l.c, map[string]string{}
	if c.sources["container.guess"] == "" {
		return
	}
	for _, e := range environ {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
	}
	if vhost := env[DefaultVhostEnv]; vhost != "" && !slices.Contains(c.Vhosts, vhost) {
		c.Vhosts, c.sources["vhosts"] = append(c.Vhosts, vhost), cmp.Or(c.sources["vhosts"], DefaultVhostEnv)
	}
	name, password := cmp.Or(env[DefaultUserEnv], GuestUser), cmp.Or(env[DefaultPasswordEnv], GuestUser)
	switch {
	case name == GuestUser && password == GuestUser: // everybody knows this password, so guest stays local
	case c.sources["users"] != "":
		c.Warnings = append(c.Warnings, DefaultUserEnv+" and "+DefaultPasswordEnv+" were ignored, because users is set")
	default:
		c.Users = []User{{Name: name, Password: password, Vhosts: []string{AnyVhost}, Tags: []string{"administrator"}}}
		c.sources["users"] = DefaultUserEnv + " and " + DefaultPasswordEnv
	}
}
