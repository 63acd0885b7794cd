package imports_test

import (
	"context"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// oldService is a Compose service of RabbitMQ or Mosquitto. DIR stands for the folder of its files.
type oldService struct {
	conf, advanced, definitions string
	env                         []string
}

func definedUser(name, password, tags string, permissions ...string) (user, granted string) {
	var list []string
	for _, p := range permissions {
		vhost, pattern, _ := strings.Cut(p, " ")
		list = append(list, fmt.Sprintf(`{"user":%q,"vhost":%q,"configure":%q,"write":".*","read":".*"}`, name, vhost, pattern))
	}
	return fmt.Sprintf(`{"name":%q,"password":%q,"tags":%q}`, name, password, tags), strings.Join(list, ",")
}

func definitionsOf(usersAndPermissions ...string) string {
	var lists [2][]string
	for i, entry := range usersAndPermissions {
		lists[i%2] = append(lists[i%2], entry)
	}
	return fmt.Sprintf(`{"vhosts":[{"name":"/"},{"name":"shop"}],"users":[%s],"permissions":[%s]}`, strings.Join(lists[0], ","), strings.Join(lists[1], ","))
}

const rabbitMQTLS = "ssl_options.cacertfile = DIR/ca.pem\nssl_options.certfile = DIR/server.pem\nssl_options.keyfile = DIR/server.key"

var (
	appVariables = []string{"RABBITMQ_DEFAULT_USER=app", "RABBITMQ_DEFAULT_PASS=first"}
	appOnly      = definitionsOf(definedUser("app", "first", "administrator", "/ .*", "shop .*"))

	ordinaryRabbitMQ = []oldService{
		{},
		{env: appVariables},
		{conf: "default_user = app\ndefault_pass = first\nlisteners.tcp.default = 5672\nchannel_max = 100\nvm_memory_high_watermark.relative = 0.5"},
		{conf: "load_definitions = DIR/definitions.json", definitions: appOnly, env: appVariables},
		{conf: "management.load_definitions = DIR/definitions.json", definitions: definitionsOf(definedUser("guest", "guest", "administrator", "/ .*", "shop .*"))},
	}
	rabbitMQUsers = []string{
		"", "default_user = app\ndefault_pass = first", "include user.inc", "default_user = app\ndefault_pass = $(<password)", "default_pass = first",
		"default_user = app\ndefault_pass = $(SECRET)\ndefault_vhost = shop", "default_user = app",
	}
	rabbitMQLines = []string{
		"default_user_tags.management = true", "default_user_tags.administrator = false",
		"default_permissions.configure = ^app\ndefault_permissions.write = .*\ndefault_permissions.read = .*",
		"loopback_users.guest = true", "loopback_users.app = true", "auth_backends.1 = http\nauth_http.user_path = http://127.0.0.1:1/",
		"auth_backends.1 = internal", "auth_mechanisms.1 = AMQPLAIN", "auth_mechanisms.1 = PLAIN", "mqtt.allow_anonymous = false",
		"anonymous_login_user = none", "listeners.tcp = none", "listeners.tcp.local = 127.0.0.1:5672", "mqtt.listeners.tcp = none",
		"listeners.tcp = none\nlisteners.ssl.default = 5672\n" + rabbitMQTLS, "listeners.ssl.default = 5671\n" + rabbitMQTLS,
		"management.tcp.ip = 127.0.0.1", "management.ssl.port = 15672\n" + strings.ReplaceAll(rabbitMQTLS, "ssl_options", "management.ssl"),
		"heartbeat = 20",
	}
	rabbitMQTerms = []string{
		`{rabbit, [{loopback_users, [<<"guest">>, <<"app">>]}]}`, `{rabbit, [{tcp_listeners, []}]}`, `{rabbit, [{channel_max, 9}]}`,
		`{rabbit, [{auth_mechanisms, ['AMQPLAIN']}]}`, `{rabbitmq_mqtt, [{allow_anonymous, false}]}`, `{rabbit, [{default_user_tags, [monitoring]}]}`,
	}
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// randomRabbitMQ combines some lines with random users, terms and definitions.
func randomRabbitMQ(r *rand.Rand, lines string) (s oldService) {
	s.conf = pick(r, rabbitMQUsers...) + "\n" + lines
	s.env = append(slices.Clone(pick(r, nil, nil, appVariables)), "SECRET=first")
	if r.IntN(4) == 0 {
		s.advanced = pick(r, rabbitMQTerms...)
	}
	if r.IntN(2) == 0 {
		var entries []string
		for _, name := range pick(r, []string{"app"}, []string{"guest"}, []string{"app", "guest"}) {
			user, granted := definedUser(name, pick(r, name, "first", "second"), pick(r, "", "management", "administrator"), pick(r, "/ .*", "/ ^app", "shop .*"))
			entries = append(entries, user, granted)
		}
		s.conf, s.definitions = s.conf+"\n"+pick(r, "", "management.")+"load_definitions = DIR/definitions.json", definitionsOf(entries...)
	}
	return s
}

var ordinaryMosquitto = []oldService{
	{conf: "listener 1883\npassword_file DIR/passwords"},
	{conf: "listener 1883 0.0.0.0\nallow_anonymous false\npassword_file DIR/passwords\nacl_file DIR/acl\nmax_queued_messages 5"},
}

func randomMosquitto(r *rand.Rand) oldService {
	const tls = "certfile DIR/server.pem\nkeyfile DIR/server.key"
	lines := []string{pick(r, "", "", "per_listener_settings true")}
	for _, listener := range pick(r, nil, []string{"1883"}, []string{"1883"}, []string{"1883"}, []string{"1883 127.0.0.1"}, []string{"1883", "8883\n" + tls}, []string{"8883\n" + tls}, []string{"1883\n" + tls}) {
		lines = append(lines, "listener "+listener, pick(r, "", "allow_anonymous true", "allow_anonymous true", "allow_anonymous false"))
		if len(lines) == 3 {
			lines = append(lines, pick(r, "", "password_file DIR/passwords"), pick(r, "", "acl_file DIR/acl"), pick(r, append(make([]string, 7), "clientid_prefixes own-")...))
		}
	}
	return oldService{conf: strings.Join(lines, "\n")}
}

// A neighbouring container tries the same logins and operations on the old broker and on the image.
func TestSwappedImageAdmitsNobodyNew(t *testing.T) {
	seed.Soak(t)
	r := seed.Rand(t)
	for i, s := range ordinaryRabbitMQ {
		t.Run(fmt.Sprint("ordinary RabbitMQ ", i), func(t *testing.T) { compareSwapped(t, s, false, true) })
	}
	for i, s := range ordinaryMosquitto {
		t.Run(fmt.Sprint("ordinary Mosquitto ", i), func(t *testing.T) { compareSwapped(t, s, true, true) })
	}
	for i, lines := range rabbitMQLines {
		rabbitMQ, mosquitto := randomRabbitMQ(r, lines), randomMosquitto(r)
		t.Run(fmt.Sprint("RabbitMQ ", i), func(t *testing.T) { compareSwapped(t, rabbitMQ, false, false) })
		t.Run(fmt.Sprint("Mosquitto ", i), func(t *testing.T) { compareSwapped(t, mosquitto, true, false) })
	}
}

func compareSwapped(t *testing.T, s oldService, isMosquitto, isOrdinary bool) {
	image, err := harness.BuildImage(t.TempDir())
	must(t, err)
	e, err := harness.NewEngine(t)
	seed.Needs(t, "the right to run a container", err)
	dir := t.TempDir()
	must(t, (&harness.TLS{Dir: dir}).Issue())
	const salt = "twelve bytes"
	sum, encode := sha512.Sum512([]byte("first"+salt)), base64.StdEncoding.EncodeToString
	files := map[string]string{
		// The first line is that of the official image.
		"rabbitmq.conf": "loopback_users.guest = false\n" + s.conf + "\n", "definitions.json": s.definitions,
		"user.inc": "default_user = app\ndefault_pass = first\n", "password": "first\n",
		"enabled_plugins": "[rabbitmq_management,rabbitmq_mqtt,rabbitmq_auth_backend_http].",
	}
	if s.advanced != "" {
		files["advanced.config"] = "[" + s.advanced + "]."
	}
	env := append(slices.Clone(s.env), "RABBITMQ_CONFIG_FILE="+dir+"/rabbitmq.conf")
	if isMosquitto {
		env, files = nil, map[string]string{
			"mosquitto.conf": "user root\n" + s.conf + "\n", "passwords": "app:$6$" + encode([]byte(salt)) + "$" + encode(sum[:]) + "\n",
			"acl": "topic readwrite other\nuser app\ntopic readwrite app\n",
		}
	} else if s.advanced != "" {
		env = append(env, "RABBITMQ_ADVANCED_CONFIG_FILE="+dir+"/advanced.config")
	}
	for name, text := range files {
		for _, folder := range []string{dir, image.Root + dir, image.Root + "/mosquitto/config"} {
			if folder != image.Root+"/mosquitto/config" || isMosquitto {
				must(t, errors.Join(os.MkdirAll(folder, 0o755), os.WriteFile(filepath.Join(folder, name), []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600)))
			}
		}
	}
	old, swapped, neighbor := e.Attach("old"), e.Attach("new"), e.Attach("app")
	if isMosquitto {
		e.RunMosquitto(old, dir)
	} else {
		e.RunRabbitMQ(old, dir, s.env...)
	}
	c := e.Run(harness.Container{Image: image, Network: swapped, Env: env})
	must(t, c.AwaitHealthy())
	before, after := tryEverything(t, neighbor, old.IP, isMosquitto), tryEverything(t, neighbor, swapped.IP, isMosquitto)
	t.Logf("%+v\nallows %q", s, slices.Sorted(maps.Keys(before)))
	for attempt := range after {
		// The default administrator gets every vhost, which it could grant itself in RabbitMQ.
		login, _, _ := strings.Cut(attempt, " ")
		isLimited := s.definitions != "" || strings.Contains(s.conf+s.advanced, "default_user_tags") || strings.Contains(s.conf, "default_permissions")
		hasOtherVhost := strings.Contains(s.conf, "default_vhost") && !isLimited && login == "app:first" && !strings.Contains(attempt, " lists ")
		if !before[attempt] && !(hasOtherVhost && isAdmitted(before, login)) {
			t.Errorf("only the image allows: %s", attempt)
		}
	}
	maps.DeleteFunc(before, func(attempt string, _ bool) bool { return after[attempt] })
	if isOrdinary {
		if status := c.Output("/polylog", "status"); len(after) == 0 || len(before) > 0 || !strings.Contains(status, "health") || strings.Contains(status, "previous broker") {
			t.Errorf("the image refuses %q, and its status is\n%s", slices.Sorted(maps.Keys(before)), status)
		}
	} else if len(before) > 0 {
		await(t, "a problem", func() error {
			if !strings.Contains(c.Log(), `"image-setting"`) {
				return fmt.Errorf("the image refuses %q without one", slices.Sorted(maps.Keys(before)))
			}
			return nil
		})
	}
}

// isAdmitted reports whether any attempt of a login has succeeded.
func isAdmitted(allowed map[string]bool, login string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(allowed)), func(attempt string) bool { return strings.HasPrefix(attempt, login+" ") })
}

// tryEverything returns the attempts that succeed. They run at once, because RabbitMQ delays each
// refusal.
func tryEverything(t *testing.T, from *harness.Space, host string, isMosquitto bool) map[string]bool {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var mu sync.Mutex
	var attempts sync.WaitGroup
	allowed := map[string]bool{}
	try := func(attempt, port string, succeeds func(net.Conn) bool) {
		attempts.Go(func() {
			conn, err := from.Dial(ctx, "tcp", net.JoinHostPort(host, port))
			if err != nil {
				return
			}
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			if succeeds(conn) {
				mu.Lock()
				defer mu.Unlock()
				allowed[attempt] = true
			}
		})
	}
	for _, login := range []string{":", "guest:guest", "guest:first", "guest:second", "app:app", "app:first", "app:second", "app:guest", "app:$(<password)"} {
		user, password, _ := strings.Cut(login, ":")
		for _, name := range []string{"app", "other"} {
			try(login+" publishes "+name, "1883", func(conn net.Conn) bool {
				c := paho.NewClient(paho.ClientConfig{Conn: conn, PacketTimeout: patience})
				_, err := c.Connect(ctx, &paho.Connect{
					ClientID: login + name, CleanStart: true, Username: user, Password: []byte(password), UsernameFlag: user != "", PasswordFlag: user != "",
				})
				if err == nil {
					_, err = c.Publish(ctx, &paho.Publish{Topic: name, QoS: 1})
				}
				return err == nil
			})
		}
		if isMosquitto || user == "" {
			continue
		}
		for _, queue := range []string{"/:app", "/:other", "shop:app", "shop:other"} {
			vhost, name, _ := strings.Cut(queue, ":")
			try(login+" declares "+queue, "5672", func(conn net.Conn) bool {
				c, err := amqp.Open(conn, amqp.Config{Vhost: vhost, SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: password}}})
				if err != nil {
					return false
				}
				ch, err := c.Channel()
				if err == nil {
					_, err = ch.QueueDeclare(name+".q", true, false, false, false, nil)
				}
				return err == nil
			})
		}
		for _, list := range []string{"users", "nodes", "exchanges"} {
			try(login+" lists "+list, "15672", func(conn net.Conn) bool {
				req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+host+":15672/api/"+list, nil)
				req.SetBasicAuth(user, password)
				res, err := (&http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}).RoundTrip(req)
				return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
			})
		}
	}
	attempts.Wait()
	return allowed
}
