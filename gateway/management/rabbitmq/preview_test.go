package rabbitmq

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (f fixture) confirming(ids ...string) fixture {
	f.change = func(r *http.Request) { r.Header.Set(api.ConfirmedHeader, strings.Join(ids, ",")) }
	return f
}

// effects returns the effects in the answer to a request.
func (f fixture) effects(status int, request, body string) []api.Effect {
	f.t.Helper()
	var p api.Preview
	f.check(json.Unmarshal([]byte(f.want(status, request, body)), &p))
	return p.Effects
}

func (f fixture) wantEffects(request, body string, texts ...string) {
	f.t.Helper()
	effects := f.confirming("none").effects(200, request+"?dry-run", body)
	ok := len(effects) == len(texts)
	for i := 0; ok && i < len(texts); i++ {
		ok = strings.Contains(effects[i].Text, texts[i])
	}
	if !ok {
		f.t.Errorf("%s has the effects %+v, want %q", request, effects, texts)
	}
}

func (f fixture) check(err error) {
	if f.t.Helper(); err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) put(queue, body string, priority int) {
	f.t.Helper()
	f.want(200, "POST exchanges/%2F/amq.default/publish",
		fmt.Sprintf(`{"routing_key":%q,"payload":%q,"payload_encoding":"string","properties":{"priority":%d}}`, queue, body, priority))
}

func (f fixture) fill(queue, arguments string, n int) {
	f.t.Helper()
	f.want(201, "PUT queues/%2F/"+queue, `{"durable":true,"arguments":{`+arguments+`}}`)
	for range n {
		f.put(queue, "m", 0)
	}
}

func (f fixture) take(queue string, n int, mode string) {
	f.t.Helper()
	f.want(200, "POST queues/%2F/"+queue+"/get", fmt.Sprintf(`{"count":%d,"ackmode":%q,"encoding":"auto"}`, n, mode))
}

type depth struct{ ready, records int64 }

// sweep does what the broker's background tasks do, and returns what is left in each topic.
func (f fixture) sweep() map[string]depth {
	f.t.Helper()
	all, err := f.Topics.List("/")
	f.check(err)
	depths := map[string]depth{}
	for _, t := range all {
		if q, err := f.Queues.Find("/", t.Name, ""); err == nil && t.IsQueue() {
			n, err := q.Ready() // it enforces the limit first
			f.check(err)
			depths[t.Name] = depth{ready: n}
		}
	}
	_, err = f.Queues.NewSettledSweeper(f.Defaults, time.Hour).Round(f.t.Context())
	f.check(err)
	f.check(f.Topics.SweepRetention(f.t.Context(), f.Defaults))
	for _, t := range all {
		d := depths[t.Name]
		for _, sh := range t.Shards {
			n, _ := f.Store.Live(sh)
			d.records += n
		}
		depths[t.Name] = d
	}
	return depths
}

func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func randomPolicyChange(r *rand.Rand) (request, body string) {
	kind, definition := "policies", pick(r,
		fmt.Sprintf(`"max-length":%d`, r.IntN(12)), fmt.Sprintf(`"max-length-bytes":%d`, r.IntN(300)),
		fmt.Sprintf(`"max-length":%d,"overflow":"reject-publish"`, r.IntN(8)), `"overflow":"drop-head"`, `"message-ttl":86400000`,
		`"ack-policy":"retain"`, `"ack-policy":"retain"`, `"ack-policy":"delete"`, `"ack-policy":"until-read"`, `"max-age":"1s"`,
		`"ack-policy":"retain","retention-ms":1000`, fmt.Sprintf(`"ack-policy":"retain","retention-bytes":%d`, r.IntN(900)))
	if r.IntN(4) == 0 {
		kind, definition = "operator-policies", pick(r,
			fmt.Sprintf(`"max-length":%d`, r.IntN(12)), `"max-retention-ms":1000`, fmt.Sprintf(`"max-retention-bytes":%d`, 1+r.IntN(900)))
	}
	request = kind + "/%2F/" + pick(r, "a", "b", "c")
	if r.IntN(4) == 0 {
		return "DELETE " + request, ""
	}
	return "PUT " + request, fmt.Sprintf(`{"pattern":%q,"priority":%d,"apply-to":%q,"definition":{%s}}`,
		pick(r, "", "^q", "^Q", "[012]$", "[345]$", "^topic"), r.IntN(3), pick(r, "all", "all", "queues", "classic_queues", "quorum_queues"), definition)
}

func TestPreviewOfAPolicyChangeIsWhatHappens(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for seed := range uint64(6) {
		var elapsed atomic.Int64
		f, r := newFixtureAt(t, func() time.Time { return time.Now().Add(time.Duration(elapsed.Load())) }), rand.New(rand.NewPCG(seed, 0))
		names := []string{"topic"}
		f.want(201, "PUT polylog/topics/%2F/topic", ``)
		for i, arguments := range []string{
			``, `"x-queue-type":"quorum"`, `"x-max-priority":3`, `"x-partitions":3`, `"x-queue-type":"stream"`, `"x-max-length":9,"x-overflow":"reject-publish"`,
		} {
			names = append(names, fmt.Sprint("q", i))
			f.fill(names[i+1], arguments, 0)
		}
		f.want(200, "POST polylog/groups/%2F/reader/reset/q0?to=earliest", ``)
		for step := range 25 {
			depths := f.sweep()
			for range 12 {
				name, size := pick(r, names...), 20
				if name != "q3" { // see dropOrderOf
					size += r.IntN(30)
				}
				if t, _ := f.Topics.Find("/", name); t.Overflow != topic.RejectPublish {
					f.put(name, strings.Repeat("m", size), r.IntN(4))
				}
			}
			if name := pick(r, "q0", "q1", "q2", "q3"); depths[name].ready > 0 {
				f.take(name, 1+r.IntN(3), "ack_requeue_false")
			}
			elapsed.Add(int64(time.Minute)) // every record is now older than a short retention
			before := f.sweep()
			request, body := randomPolicyChange(r)
			if method, path, _ := strings.Cut(request, " "); method == del && !strings.Contains(f.want(200, "GET "+path[:len(path)-2], ``), `"name":"`+path[len(path)-1:]) {
				continue
			}
			dropped, deleted := map[string]int64{}, map[string]int64{}
			for _, e := range f.effects(200, request+"?dry-run", body) {
				if e.Kind != "limited" {
					map[string]map[string]int64{"dropped": dropped, "deleted": deleted}[e.Kind][e.Name] = e.Messages
				}
				seen[e.Kind]++
			}
			if unchanged := f.sweep(); fmt.Sprint(unchanged) != fmt.Sprint(before) {
				t.Fatalf("seed %d, step %d: the dry run has changed %v to %v", seed, step, before, unchanged)
			}
			f.confirming(api.ConfirmAll).want(200, request, body)
			after := f.sweep()
			for _, name := range names {
				lostReady, lostRecords := before[name].ready-after[name].ready, before[name].records-after[name].records
				// A dropped message counts as settled, so its record may be deleted too.
				if lostReady != dropped[name] || lostRecords < deleted[name] || lostReady == 0 && lostRecords != deleted[name] {
					t.Fatalf("seed %d, step %d: %s %s took %d messages and %d records from %s, but the preview said %d and %d",
						seed, step, request, body, lostReady, lostRecords, name, dropped[name], deleted[name])
				}
			}
		}
	}
	if seen["dropped"] < 10 || seen["deleted"] < 10 {
		t.Errorf("the changes had too few effects: %v", seen)
	}
}

func TestOnlyAnUnnamedEffectNeedsAConfirmation(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const shield, small = `{"pattern":"^jobs-a$","priority":5,"definition":{"message-ttl":86400000}}`, `{"pattern":"^jobs-","definition":{"max-length":2}}`
	named := f.confirming(api.ConfirmNamed)
	named.want(200, "PUT policies/%2F/shield", shield, `"effects":[]`)
	f.fill("jobs-a", ``, 7)
	f.fill("jobs-b", ``, 5)
	f.fill("JOBS-c", ``, 5)
	f.wantEffects("PUT policies/%2F/small", strings.Replace(small, "{", `{"apply-to":"quorum_queues",`, 1))
	f.wantEffects("PUT policies/%2F/idle", `{"pattern":"^JOBS","definition":{"expires":60000}}`, `"JOBS-c" has no consumers, and is deleted after 1m0s`)
	f.wantEffects("PUT policies/%2F/dead", `{"pattern":"^JOBS","definition":{"max-length":4,"dead-letter-exchange":"x"}}`, `dead-letters 1 ready message`)
	f.confirming("none").want(409, "PUT policies/%2F/small", small, `the queue \"jobs-b\" drops 3 ready messages (max-length)`)
	named.want(200, "PUT policies/%2F/small", small, `"messages":3`)

	named.want(409, "PUT policies/%2F/shield", strings.Replace(shield, "-a", "-z", 1), `\"jobs-a\" drops 5`)
	refused := named.effects(409, "DELETE policies/%2F/shield", ``)
	f.put("jobs-a", "one more does not void the confirmation", 0)
	if d := f.sweep()["jobs-a"]; d.ready != 8 {
		t.Errorf("the refused changes have left %d of 8 messages", d.ready)
	}
	f.confirming(refused[0].ID).want(200, "DELETE policies/%2F/shield", ``, `"messages":6`)
	f.want(204, "PUT policies/%2F/small", strings.Replace(small, "2", "0", 1)) // RabbitMQ's tools are never refused
}

func TestManyEffectsAreSummedUpAndCanBeConfirmed(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for i := range 60 {
		f.fill(fmt.Sprint("q", i), ``, 1)
	}
	const none = `{"pattern":"","definition":{"max-length":0}}`
	var ids []string
	effects := f.effects(200, "PUT policies/%2F/p?dry-run", none)
	for _, e := range effects {
		ids = append(ids, e.ID)
	}
	if last := effects[len(effects)-1]; len(effects) != 51 || last.Messages != 10 {
		t.Errorf("there are %d effects, and the last is %+v", len(effects), last)
	}
	f.put("q9", "this queue now ranks first", 0)
	f.confirming(ids...).want(200, "PUT policies/%2F/p", none)
}

func TestAnotherPolicysLimitIsAnEffectOnAnEmptyQueue(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.fill("q", ``, 0)
	f.want(201, "PUT policies/%2F/shield", `{"pattern":"^q$","priority":5,"definition":{"message-ttl":60000}}`)
	f.want(201, "PUT policies/%2F/low", `{"pattern":"^q","definition":{"message-ttl":1,"max-length":5}}`)
	f.wantEffects("PUT policies/%2F/shield", `{"pattern":"^q$","priority":5,"definition":{"message-ttl":1}}`)
	f.wantEffects("DELETE policies/%2F/shield", ``, "from another policy (message-ttl, max-length)")
	f.confirming(api.ConfirmNamed).want(409, "DELETE policies/%2F/shield", ``)
}

func TestPreviewFollowsDeadLettersToALimitedQueue(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.fill("small", `"x-max-length":3`, 1)
	f.fill("large", `"x-max-length":100`, 1)
	f.fill("keyed", `"x-dead-letter-exchange":"","x-dead-letter-routing-key":"small"`, 6)
	f.fill("fanned", `"x-dead-letter-exchange":"amq.fanout"`, 3)
	f.want(201, "POST bindings/%2F/e/amq.fanout/q/large", `{}`)
	limit := func(name string) string { return `{"pattern":"^` + name + `$","definition":{"max-length":1}}` }
	f.wantEffects("PUT policies/%2F/p", limit("fanned"), `dead-letters 2 ready messages (max-length) to the exchange "amq.fanout"`)
	f.wantEffects("PUT policies/%2F/p", limit("keyed"), `"small" has a length limit, so the dead letters may cost it up to 3 messages`, "dead-letters 5")
	f.confirming(api.ConfirmNamed).want(409, "PUT policies/%2F/p", limit("keyed"))
}

func TestPreviewOfTopicSettingsAndResets(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.fill("q", `"x-ack-policy":"retain"`, 5)
	if effects := f.effects(200, "POST polylog/groups/%2F/g/reset/q?to=1", ``); effects != nil {
		t.Errorf("creating a group has the effects %v", effects)
	}
	f.wantEffects("DELETE polylog/groups/%2F/g", ``, `the group "g" loses its offsets and 4 unread records of "q"`)
	f.take("q", 3, "ack_requeue_false")
	if effects := f.effects(200, "PATCH polylog/topics/%2F/q?dry-run&setting=retention.ms=-1", ``); effects != nil {
		t.Errorf("a longer retention has the effects %v", effects)
	}
	f.want(200, "PATCH polylog/topics/%2F/q?dry-run&setting=ack.policy=delete", ``, "loses 3 stored records (ack.policy), including 2 not yet read")
	f.want(200, "PATCH polylog/topics/%2F/q?dry-run&reset=ack.policy", ``, `loses 1 stored record (ack.policy)"`)
	f.confirming("none").want(409, "PATCH polylog/topics/%2F/q?setting=ack.policy=delete", ``)
	f.wantEffects("DELETE polylog/topics/%2F/q", ``, "loses 5 stored records", `the group "g" loses its offsets and 4 unread records`)
	if d := f.sweep()["q"]; d.records != 5 {
		t.Errorf("%d of 5 records are left", d.records)
	}

	f.fill("parts", `"x-partitions":2,"x-ack-policy":"retain"`, 0)
	for i := range 40 {
		f.want(200, "POST exchanges/%2F/amq.default/publish",
			fmt.Sprintf(`{"routing_key":"parts","payload":"","payload_encoding":"string","properties":{"headers":{"x-record-key":"%d"}}}`, i))
	}
	f.want(200, "POST polylog/groups/%2F/g/reset/parts?to=0,8", ``)
	f.want(200, "POST polylog/groups/%2F/g/reset/parts?to=5&dry-run", ``, "skips 5 records", "reads 3 records")
	f.want(400, "POST polylog/groups/%2F/g/reset/parts?to=0,1,2", ``, "each of the 2 partitions")
}

func TestPreviewNamesLostAccessAndStoppedLinks(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("ops", "policymaker", ".*")
	for _, name := range []string{"from", "to", "other"} {
		f.want(201, "PUT queues/v/"+name, `{"durable":true}`)
	}
	f.want(201, "POST bindings/v/e/amq.topic/q/other", `{"routing_key":"eu.created"}`)
	f.as("ops").want(201, "PUT parameters/shovel/v/feed", `{"value":{"src-uri":"amqp:///v","src-queue":"from","dest-uri":"amqp:///v","dest-queue":"to"}}`)
	const stops = `the shovel "feed" in vhost "v" stops`
	f.wantEffects("DELETE users/ops", ``, stops, "the tag policymaker", `all access to vhost "v"`)
	f.wantEffects("PATCH polylog/users/ops", `{"tags":"management"}`, stops, "the tag policymaker")
	f.wantEffects("PATCH polylog/users/ops", `{"tags":"administrator","password":"new"}`)
	f.wantEffects("PUT permissions/v/ops", `{"configure":".*","write":".*","read":"^(from|to|amq.*)$"}`, `loses read in vhost "v" on "other"`)
	f.wantEffects("PUT permissions/v/ops", `{"configure":".*","write":".*","read":"^(other|to|amq.*)$"}`, stops, `on "from"`)
	f.wantEffects("PUT topic-permissions/v/ops", `{"exchange":"amq.topic","write":"^us","read":".*"}`, `the key "eu.created" of "amq.topic"`)
	f.confirming(api.ConfirmNamed).want(409, "DELETE users/ops", ``)
	f.confirming(api.ConfirmNamed).want(409, "POST definitions", `{"users":[{"name":"ops","tags":"","password":"x"}]}`, "shovel")
	f.want(200, "GET users/ops", ``, "policymaker")
	f.want(200, "GET permissions/v/ops", ``, `"read":".*"`)

	f.want(201, "PUT parameters/federation-upstream/v/up", `{"value":{"uri":"amqp:///%2F"}}`)
	f.want(201, "PUT policies/v/fed", `{"pattern":"^other$","definition":{"federation-upstream":"up"}}`)
	f.wantEffects("PUT policies/v/ttl", `{"pattern":"","priority":1,"definition":{"message-ttl":9}}`, `the federated queue "other" from "up" in vhost "v" stops`)
}

func TestPreviewOfAVhostDeletion(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("ops", "", ".*")
	f.want(201, "PUT queues/v/q", `{"durable":true}`)
	f.want(200, "POST exchanges/v/amq.default/publish", `{"routing_key":"q","payload":"x","payload_encoding":"string","properties":{}}`)
	for _, vhost := range []string{"v", "%2F"} {
		f.want(201, "PUT exchanges/"+vhost+"/later", `{"type":"x-delayed-message","arguments":{"x-delayed-type":"fanout"}}`)
		f.want(200, "POST exchanges/"+vhost+"/later/publish",
			`{"routing_key":"","payload":"x","payload_encoding":"string","properties":{"headers":{"x-delay":600000}}}`)
		f.want(201, "PUT parameters/shovel/"+vhost+"/feed", `{"value":{"src-uri":"amqp:///v","src-queue":"from","dest-uri":"amqp://","dest-queue":"to"}}`)
	}
	f.wantEffects("DELETE vhosts/v", ``, `the shovel "feed" in vhost "/" stops`, `the queue "q" loses 1 stored record`,
		`the vhost "v" loses 1 delayed message`, `"ops" loses all access to vhost "v"`, `the link "feed" is deleted`)
	f.confirming(api.ConfirmNamed).want(409, "DELETE vhosts/v", ``, `in vhost \"/\" stops`)
	f.want(204, "POST vhosts/v/deletion/protection", ``)
	f.want(412, "DELETE vhosts/v?dry_run=true", ``)
	f.want(204, "DELETE vhosts/v/deletion/protection", ``)
	f.want(204, "DELETE parameters/shovel/%2F/feed", ``)
	f.confirming(api.ConfirmNamed).want(200, "DELETE vhosts/v", ``, "1 stored record")
	f.want(404, "DELETE vhosts/v?dry_run=true", ``)
}

func TestTheLastAdministratorStays(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const refusal = "no administrator could log in"
	forced := f.confirming(api.ConfirmAll)
	f.want(400, "PATCH polylog/users/guest", `{"tags":"adminstrator"}`, refusal)
	f.want(400, "PATCH polylog/users/guest", `{"password":""}`, refusal)
	forced.want(400, "DELETE users/guest", ``, refusal)
	forced.want(400, "POST users/bulk-delete", `{"users":["guest"]}`, refusal)
	forced.want(400, "POST definitions", `{"users":[{"name":"guest","tags":"","password":"x"}]}`, refusal)

	f.addUser("other", "administrator", "-")
	f.want(412, "PATCH polylog/users/other", `{"tags":"administrator,x","expected_tags":["monitoring"]}`, "somebody else")
	ctx, demote := access.KeepingAdministrator(t.Context()), func(u *access.User, _ bool) error { u.Tags = nil; return nil }
	var both sync.WaitGroup
	var refused atomic.Int32
	for _, name := range []string{"guest", "other"} {
		both.Go(func() {
			if _, err := f.Table.SetUser(ctx, "test", name, demote); err == access.ErrLastAdministrator {
				refused.Add(1)
			}
		})
	}
	if both.Wait(); refused.Load() != 1 {
		t.Errorf("%d of two concurrent demotions were refused", refused.Load())
	}
}

func TestSearchFindsEscapedText(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.fill("q", ``, 0)
	f.put("q", `{"name":"M\u00fcller \ud83d\ude00 a\/b","cut":"\ud83d\u00`, 0)
	for text, found := range map[string]bool{"M%C3%BCller": true, "M%C3%9CLLER+%F0%9F%98%80+a/b": true, "u00fc": true, "Muller": false} {
		if answer := f.want(200, "GET polylog/topics/%2F/q/messages?text="+text, ``); strings.Contains(answer, `"offset"`) != found {
			t.Errorf("the search for %s has returned %s", text, answer)
		}
	}
}
