package access

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// describing is what every permission gives on all of its vhost.
const describing = Describe | DescribeConfigs

var (
	claims  = Topic(&topic.Topic{Name: "__claims", AckPolicy: topic.Retain, Internal: true})
	devices = Topic(&topic.Topic{Name: "devices", AckPolicy: topic.Retain, Implicit: topic.ImplicitMQTT})
)

func TestAPermissionGivesTheRightsOfItsThreeExpressions(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	p := f.permit("app", "^c", "w", "r$")
	f.has(p, QueueNamed("c"), Create|Delete|Alter|AlterConfigs|describing)
	f.has(p, QueueNamed("xc"), describing)
	f.has(p, QueueNamed("xwx"), Bind|describing) // as in RabbitMQ, this write allows no publish
	f.has(p, TopicNamed("xwx"), Bind|Put|describing)
	f.has(p, Exchange("w"), Publish|Bind|Describe)
	f.has(p, QueueNamed("xr"), Consume|describing)
	f.has(f.permit("sender", "", `^amq\.default$`, ""), QueueNamed("any"), Put|describing)

	p = f.permit("ahead", `^(?!amq\.).*`, "", "")
	f.has(p, Exchange("amq.direct"), Describe)
	f.has(p, Exchange("mine"), Create|Delete|Alter|Describe)
}

func TestAnExpressionThatNeverEndsRefuses(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	if f.permit("app", "", "", `^(?=a)(a+)+$|!`).May(Read, QueueNamed(strings.Repeat("a", 200)+"!")) {
		t.Error("it allows")
	}
	if !strings.Contains(f.lines(), "took too long") {
		t.Errorf("the log does not tell of it:\n%s", f.lines())
	}
}

func TestACLsMatchByNamePrefixAndHost(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.addUser("app")
	f.addACL(ACL{Principal: "app", Name: "orders", Operation: OperationRead})
	f.addACL(ACL{Principal: "app", Name: "logs.", Prefixed: true, Operation: OperationWrite})
	f.addACL(ACL{Principal: Everyone, Name: "amqp--a-20b", Operation: OperationDelete})
	f.addACL(ACL{Principal: "app", Name: Everyone, Host: "192.0.2.1", Operation: OperationAll})
	p := f.enter("app")
	f.has(p, QueueNamed("orders"), Read|Describe) // a Kafka reader cannot drain the queue
	f.has(p, TopicNamed("orders2"), 0)
	f.has(p, TopicNamed("logs.web"), Put|Describe)
	f.has(p, QueueNamed("a b"), Delete|Take|Describe)
	f.has(p, Exchange("orders"), 0)
	f.has(must(f.Enter(Identity{Name: "app", Host: "192.0.2.1"}, "/", "")), TopicNamed("x"), allRights&^Bind)

	f.addACL(ACL{Principal: "app", Kind: KindCluster, Name: ClusterName, Operation: OperationCreate})
	f.has(p, TopicNamed("new"), Create)
}

func TestADenyWinsOverEveryAllow(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	all := []*Principal{f.permit("app", ".*", ".*", ".*"), f.enter("filed"), f.enter(GuestName)}
	f.addACL(ACL{Principal: Everyone, Name: "secret", Operation: OperationRead, Deny: true})
	f.addACL(ACL{Principal: Everyone, Name: "fixed", Prefixed: true, Operation: OperationWrite, Deny: true})
	for _, p := range all {
		f.has(p, QueueNamed("secret"), allRights&^Consume)
		f.has(p, QueueNamed("fixed.1"), allRights&^(Put|Bind))
		f.has(p, QueueNamed("open"), allRights)
		if p.AllowForwarding(nil, QueueNamed("open"), "", nil) == nil {
			t.Errorf("%s may send dead letters to any queue", p.Name())
		}
	}
}

func TestInternalTopicsNeedATagOrTheirName(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	p := f.permit("app", ".*", ".*", ".*")
	f.addACL(ACL{Principal: "app", Name: Everyone, Operation: OperationRead})
	if p.May(Read, claims) || !f.enter(GuestName).May(Read, claims) {
		t.Error("the tag does not decide")
	}
	if f.addACL(ACL{Principal: "app", Name: "__claims", Operation: OperationRead}); !p.May(Read, claims) {
		t.Error("an ACL with the name does not allow it")
	}
}

func TestUndeliveredMessagesNeedTheTagOrTheirName(t *testing.T) {
	t.Parallel()
	f, kept := newFixture(t), Topic(&topic.Topic{Name: topic.UndeliveredName, Undelivered: true})
	p := f.permit("app", ".*", ".*", ".*")
	f.addACL(ACL{Principal: "app", Name: Everyone, Operation: OperationRead})
	f.has(p, kept, Describe|DescribeConfigs)
	if p.MayUse(Read, &topic.Topic{Name: topic.UndeliveredName, Undelivered: true}) {
		t.Error("a running consumer needs no tag")
	}
	f.has(p, QueueNamed(topic.UndeliveredName), allRights) // a client's queue with the name
	if !f.enter(GuestName).May(Consume, kept) {
		t.Error("an administrator may not consume")
	}
	f.addACL(ACL{Principal: "app", Name: topic.UndeliveredName, Operation: OperationRead})
	if !p.May(Read, kept) {
		t.Error("an ACL with the name does not allow it")
	}
}

func TestAKeyRuleLimitsKeysAndClosesMQTTTopics(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	p := f.permit("a.b", ".*", ".*", ".*")
	f.has(p, devices, allRights)
	must(f.SetTopicPermission(t.Context(), "admin", TopicPermission{"a.b", "/", MQTTExchange, "^{username}/{client_id}$", "^in"}))
	for key, want := range map[string]bool{"a.b/device.1": true, "axb/device.1": false, "a.b/devicex1": false, "in": false} {
		if p.MayUseKey(Publish, MQTTExchange, key) != want {
			t.Errorf("publishing with %s is not %v", key, want)
		}
	}
	if !p.MayUseKey(Read, MQTTExchange, "in.#") || p.MayUseKey(Read, MQTTExchange, "#") || !p.MayUseKey(Read, "another", "#") {
		t.Error("binding keys are judged wrongly")
	}
	f.has(p, devices, 0)
	f.has(p, TopicNamed("orders"), allRights)
}

func TestATokenHasItsScopesAndNoLocalRights(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	id := Identity{Name: TokenPrefix + "filed", Token: &Token{Expires: time.Now().Add(time.Hour), Scopes: []Scope{
		{Permission: "read", Vhost: "%2F", Name: "in*x*.%2A"}, {Permission: "write", Vhost: "/", Name: "events", Key: "eu.*"},
	}}}
	p := must(f.Enter(id, "/", ""))
	f.has(p, QueueNamed("inbox1.*"), Consume|describing)
	f.has(p, QueueNamed("inbox1.a"), describing)
	if !p.MayUseKey(Publish, "events", "eu.de") || p.MayUseKey(Publish, "events", "us.ny") {
		t.Error("the scope's key does not decide")
	}
	if p.MayEnter("other") || p.MaySendAs([]byte("filed")) || !p.MaySendAs([]byte(id.Name)) {
		t.Error("the token counts as the local user")
	}
}

func TestOnlyScopesWithAKeyLiftAKeyLimit(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for key, lifts := range map[string]bool{"": false, "*": true} {
		p := must(f.Enter(Identity{Name: TokenPrefix + "lamp", Token: &Token{Expires: time.Now().Add(time.Hour), Scopes: []Scope{
			{"read", "*", "*", key}, {"write", "*", "*", key}, {"write", "*", MQTTExchange, "lamp.*"},
		}}}, "/", ""))
		reads, _ := p.MayMQTTSubscribe("door/#")
		for i, may := range []bool{
			reads, p.AllowMQTTPublish([]byte("door/open")) == nil, p.MayUseKey(Publish, MQTTExchange, ""), p.MayUseKey(Read, MQTTExchange, "#"),
		} {
			if may != lifts {
				t.Errorf("with the key %q, check %d says %v", key, i, may)
			}
		}
		if p.AllowMQTTPublish([]byte("lamp/on")) != nil || !p.MayUseKey(Publish, "events", "any") {
			t.Errorf("with the key %q, the device's own topic or another exchange is refused", key)
		}
	}
}

func TestAnonymousClientsKeepTheirRightsUntilARowReplacesThem(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	p := must(f.Enter(Identity{Name: AnonymousName, Anonymous: true}, "/", ""))
	if f.has(p, claims, allRights&^Take); p.MayEnter("other") {
		t.Error("they may enter another vhost")
	}
	f.addACL(ACL{Principal: AnonymousName, Name: "public", Operation: OperationRead})
	f.has(p, TopicNamed("public"), Read|Describe)
	f.has(p, TopicNamed("private"), 0)
	f.has(p, claims, 0)
}

func TestRefusalsAreLoggedAsTextAtABoundedRate(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	p, began := f.permit("app", "", "", ""), time.Now()
	for range 1000 {
		if p.Allow(Take, QueueNamed("q\nforged")) == nil {
			t.Fatal("it is allowed")
		}
	}
	most := refusalsPerSecond * (1 + int(time.Since(began)/time.Second))
	if n := strings.Count(f.lines(), `\"app\" is refused take on queue \"q\\nforged\"`); n < 1 || n > most || f.Refusals() != 1000 {
		t.Errorf("%d lines for %d refusals:\n%s", n, f.Refusals(), f.lines())
	}
}

func BenchmarkDecision(b *testing.B) {
	f := newFixture(b)
	acls := make([]ACL, 10_000)
	for i := range acls {
		acls[i] = ACL{Vhost: "/", Principal: "acls", Host: Everyone, Kind: KindTopic, Name: fmt.Sprint("t", i), Operation: OperationWrite}
	}
	f.addUser("acls")
	f.ok(f.AddACLs(b.Context(), "admin", acls))
	r := TopicNamed("t1")
	for _, p := range []*Principal{f.enter("filed"), f.permit("expression", "", "^t", ""), f.enter("acls")} {
		b.Run(p.Name(), func(b *testing.B) {
			for b.Loop() {
				if !p.May(Put, r) {
					b.Fatal("refused")
				}
			}
		})
	}
}

func TestAUserWithAKeyRuleCannotOpenATopicToMQTT(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	p := f.permit("device", ".*", ".*", ".*")
	must(f.SetTopicPermission(t.Context(), "admin", TopicPermission{"device", "/", MQTTExchange, "^own", "^own"}))
	spec := topic.Spec{Name: "others", AckPolicy: topic.Retain}
	if f.ok(p.AllowCreate(nil, &spec)); !spec.Preview().IsClosedToMQTT() {
		t.Error("its new topic is open")
	}
	if p.AllowChanges(nil, spec.Preview(), []topic.Change{{Op: topic.Reset, Name: topic.ConfigMQTT}}) == nil {
		t.Error("it may reset the setting")
	}
	if f.ok(spec.Set(topic.ConfigMQTT, "true")); p.AllowCreate(nil, &spec) == nil {
		t.Error("it may create an MQTT topic")
	}
}
