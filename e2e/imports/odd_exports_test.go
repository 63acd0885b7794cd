package imports_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// oddRequest returns a request that creates an object with random, often useless values. The names
// of the usable objects are short, and consist of letters and digits.
func oddRequest(r *rand.Rand) (request, body string) {
	long := strings.Repeat("n", 300)
	name := func(odd ...string) string {
		if r.IntN(5) == 0 {
			return pick(r, append(odd, long)...)
		}
		return fmt.Sprint("o", r.IntN(6))
	}
	vhost, user := pick(r, "%2F", "%2F", "shop", "%2A"), name("anonymous", "%2A", "oauth:x")
	pattern := func() string { return pick(r, ".*", "", "^o", `^(?!amq\\.)`, `(o)\\1`, `\\p{Xan}`, `o\\Kx`) }
	switch r.IntN(9) {
	case 0:
		return "PUT vhosts/" + vhost, pick(r, `{}`, `{"description":"`+strings.Repeat(long, 20)+`"}`, `{"tags":"a,,b"}`)
	case 1:
		return "PUT users/" + user, fmt.Sprintf(`{"tags":%q,%s}`, pick(r, "", "management", "own,"+long[:250]), pick(r, `"password":"pw"`, `"password_hash":""`,
			`"password_hash":"YWJj"`, `"password_hash":"YWJj","hashing_algorithm":"rabbit_password_hashing_md5"`))
	case 2:
		return "PUT permissions/" + vhost + "/" + user, fmt.Sprintf(`{"configure":"%s","write":"%s","read":"%s"}`, pattern(), pattern(), pattern())
	case 3:
		return "PUT topic-permissions/" + vhost + "/" + user, fmt.Sprintf(`{"exchange":%q,"write":"%s","read":"%s"}`, pick(r, "", "amq.topic", long), pattern(), pattern())
	case 4:
		return "PUT policies/" + vhost + "/" + name(), fmt.Sprintf(`{"pattern":"%s","priority":%s,"definition":{%s}}`, pattern(), pick(r, "0", "-3", "1.5", "99999999999999999999"),
			pick(r, `"max-length":99999999999999999999`, `"ha-mode":"all"`, `"dead-letter-exchange":"`+long+`"`, `"message-ttl":0`, `"alternate-exchange":""`))
	case 5:
		return "PUT exchanges/" + vhost + "/" + name(), fmt.Sprintf(`{"type":%q,"durable":true,"arguments":{%s}}`, pick(r, "topic", "headers", "fanout"),
			pick(r, ``, `"alternate-exchange":5`, `"alternate-exchange":""`, `"own":{"a":[1.5]}`))
	case 6:
		return "PUT queues/" + vhost + "/" + name(), fmt.Sprintf(`{"durable":true,"arguments":{%s}}`, pick(r, ``, `"x-consumer-timeout":"soon"`, `"x-consumer-timeout":-1`,
			`"x-message-deduplication":"yes"`, `"x-queue-mode":"lazy"`, `"x-max-priority":0`, `"x-dead-letter-exchange":"`+long+`"`, `"x-partitions":"a"`, `"x-ha-policy":"all"`,
			`"x-queue-type":"quorum"`))
	case 7:
		return "POST bindings/" + vhost + "/e/" + name() + pick(r, "/q/", "/e/") + name(), fmt.Sprintf(`{"routing_key":%q}`, pick(r, "", "a.#", "a\n", long))
	}
	return "PUT global-parameters/" + name(), `{"value":` + pick(r, `1`, `""`, `[]`, `{"a":null}`) + `}`
}

// Random requests fill RabbitMQ, which refuses some of them. Its export must then be imported with
// all usable objects, and without any permission for anonymous clients.
func TestExportsWithOddValuesAreImported(t *testing.T) {
	seed.Soak(t)
	r := seed.Rand(t)
	for _, release := range []string{"3.10", ""} {
		t.Run("RabbitMQ "+cmp.Or(release, "4.2"), func(t *testing.T) {
			network, err := harness.NewNetwork()
			seed.Needs(t, "network namespaces", err)
			rabbit, err := harness.LaunchRabbitMQInNetwork(network, release, 1, "management.tcp.port = "+harness.OwnPort)
			must(t, err)
			defer rabbit.Close()
			there := rabbitSide{t, rabbit.Nodes[0].Address, rabbit.Nodes[0].OwnAddress}
			there.put("vhosts/shop", `{}`)
			for range 1500 {
				request, body := oddRequest(r)
				method, path, _ := strings.Cut(request, " ")
				req, err := http.NewRequestWithContext(t.Context(), method, "http://guest:guest@"+there.http+"/api/"+path, strings.NewReader(body))
				must(t, err)
				req.Header.Set("Content-Type", "application/json")
				res, err := http.DefaultClient.Do(req)
				must(t, err)
				must(t, res.Body.Close())
			}
			there.put("vhost-limits/shop/max-queues", `{"value":1}`)
			export, b := admin.CallAPI(t, there.http, "GET definitions", ``), harness.Start(t, harness.Options{Alone: true})
			foreseen := admin.CallAPI(t, b.HTTP, "POST definitions?counts=true&dry_run=true", export)
			if done := admin.CallAPI(t, b.HTTP, "POST definitions?counts=true", export); done != foreseen {
				t.Errorf("the dry run says\n%s\nand the import\n%s", foreseen, done)
			}
			imported := admin.CallAPI(t, b.HTTP, "GET definitions", ``)
			want, got := usableObjects(t, export), usableObjects(t, imported)
			t.Logf("%d usable objects; %s", len(want), foreseen[strings.LastIndex(foreseen, `"counts"`):])
			for object := range want {
				if !got[object] {
					t.Errorf("%s was not imported", object)
				}
			}
			if len(want) < 50 || strings.Contains(imported, `"anonymous"`) {
				t.Errorf("of %d usable objects, Polylog has made %s", len(want), imported)
			}
		})
	}
}

func usableObjects(t *testing.T, export string) map[string]bool {
	var file map[string]json.RawMessage
	must(t, json.Unmarshal([]byte(export), &file))
	objects := map[string]bool{}
	for _, section := range []string{"vhosts", "users", "permissions", "topic_permissions", "exchanges", "queues", "bindings"} {
		var entries []struct {
			Vhost, Name, User, Exchange, Source, Destination string
			Key                                              string `json:"routing_key"`
		}
		must(t, json.Unmarshal(file[section], &entries))
		for _, e := range entries {
			text := fmt.Sprintf("%s %q", section, e)
			if len(text) < 255 && !strings.ContainsAny(text, "*:") && !strings.Contains(text, "anonymous") && (section != "topic_permissions" || e.Exchange != "") {
				objects[text] = true
			}
		}
	}
	return objects
}
