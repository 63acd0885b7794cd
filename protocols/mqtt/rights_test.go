package mqtt

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func withRights(s *setup) { s.rights = true }

// openTable returns a table in which anonymous clients have all rights.
func openTable(t *testing.T, store *logstore.Store) *access.Table {
	table, err := access.Open(access.Options{
		Store: store, Vhosts: []string{"/"}, Now: time.Now, AfterFunc: time.AfterFunc,
		Anonymous: access.AnonymousOptions{Allowed: []string{"mqtt"}},
	})
	must(t, err)
	go table.Run(t.Context())
	return table
}

// anyPassword believes every name. The password "token" is a token for everything, good for a
// minute.
type anyPassword struct {
	access.Logins
	table *access.Table
}

func (l anyPassword) Table() *access.Table { return l.table }

func (anyPassword) Anonymous(access.Client) access.Identity {
	return access.Identity{Name: access.AnonymousName, Anonymous: true}
}

func (anyPassword) Password(name, password string, _ access.Client) (access.Identity, error) {
	if password != "token" {
		return access.Identity{Name: name}, nil
	}
	scopes := []access.Scope{{Permission: "write", Vhost: "*", Name: "*"}}
	return access.Identity{Name: access.TokenPrefix + name, Token: &access.Token{Expires: time.Now().Add(time.Minute), Scopes: scopes}}, nil
}

func as(name string) option { return user(name, "secret") }

// addUser makes sure that a user exists.
func (b *broker) addUser(name string) {
	_, err := b.table.SetUser(b.t.Context(), "test", name, func(*access.User, bool) error { return nil })
	must(b.t, err)
}

// rules replaces the MQTT rules. Each is written "principal access filter".
func (b *broker) rules(lines ...string) {
	acl := access.MQTTACL{}
	for _, line := range lines {
		w := strings.Fields(line)
		if acl[w[0]] = append(acl[w[0]], access.MQTTRule{Access: access.MQTTAccess(w[1]), Filter: w[2]}); w[0] != access.Everyone {
			b.addUser(w[0])
		}
	}
	must(b.t, b.table.SetMQTTACL(b.t.Context(), "test", "/", acl))
	synctest.Wait()
}

func (b *broker) permit(name, configure, write, read string) {
	b.addUser(name)
	_, err := b.table.SetPermission(b.t.Context(), "test", access.Permission{User: name, Vhost: "/", Configure: configure, Write: write, Read: read})
	must(b.t, err)
	synctest.Wait()
}

func (b *broker) createTopic(name string, config map[string]string) {
	_, err := b.topics.Create(b.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Config: config})
	must(b.t, err)
}

// A packet that the server begins to serve fails this test until it has a row.
func TestEveryServedPacketIsCheckedOrNeedsNoRight(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.permit("nobody", "", "", "")
		b.publish(retained(msg("t=secret", 0)))
		rows := map[wire.Type]struct {
			packet packet
			answer []string
		}{
			wire.PUBLISH:   {msg("t=x", 1), []string{"PUBACK #1 87"}},
			wire.SUBSCRIBE: {subscription(0, "t", "#", "$share/g/t", "$SYS/#"), []string{"SUBACK 87 87 87 87"}},
			// The others concern only the client's own session.
			wire.PUBACK:      {ack(wire.PUBACK, 1), nil},
			wire.PUBREC:      {ack(wire.PUBREC, 1), []string{"PUBREL #1 92"}},
			wire.PUBREL:      {ack(wire.PUBREL, 1), []string{"PUBCOMP #1 92"}},
			wire.PUBCOMP:     {ack(wire.PUBCOMP, 1), nil},
			wire.UNSUBSCRIBE: {unsubscription("t"), []string{"UNSUBACK 11"}},
			wire.PINGREQ:     {ping, []string{"PINGRESP"}},
			wire.DISCONNECT:  {&wire.Disconnect{}, []string{closed}},
		}
		for kind := wire.CONNECT; kind <= wire.AUTH; kind++ {
			row, served := rows[kind]
			if !served {
				row.packet, row.answer = raw([]byte{byte(kind) << 4, 0}), []string{"DISCONNECT 82", closed}
			}
			b.connect("a", as("nobody")).send(row.packet).expect(row.answer...)
		}
		b.knock("a", as("nobody"), will("t", 0)).expect("CONNACK 87", closed)
		b.knock("a", as("stranger")).expect("CONNACK 87", closed)
		equal(t, "messages stored", b.sessions.Stats().Published, 1)
	}, withRights)
}

func TestRulesLimitPublishesInEveryVersion(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.rules("* write dev/%u/%c", "ann deny dev/ann/off")
		all := b.connect("all", user("all", "token"))
		b.permit("app", "", ".*", ".*") // the pattern does not narrow this user
		witness := b.connect("witness", as("app")).subscribe("#", 0)
		b.connect("7", as("ann")).send(msg("dev/ann/7=a", 1), retained(msg("dev/bob/7=b", 2)), msg("dev/ann/7=c", 0), msg("new=d", 0)).
			expect("PUBACK #1", "PUBREC #1 87", "DISCONNECT 87", closed)
		b.connect("off", as("ann"), v311).send(msg("dev/ann/off=e", 1)).expect(closed)
		b.knock("+", as("ann")).expect("CONNACK 87", closed)
		all.send(msg("any=f", 0))
		witness.expect("dev/ann/7=a", "dev/ann/7=c", "any=f")
		witness.subscribe("dev/#", 0).expect()
		if _, err := b.topics.Find("/", "new"); err == nil {
			t.Error("a refused publish has created its topic")
		}
	}, withRights)
}

func TestWildcardsSkipWhatMayNotBeRead(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.rules("ann read a/#", "ann deny a/secret", "ann read orders/#", "ann read $SYS/broker/version")
		b.createTopic("orders", nil)
		b.publish(retained(msg("a/1=r", 0)), retained(msg("a/secret=r", 0)), retained(msg("b=r", 0)), retained(msg("orders/1=r", 0)))
		c := b.connect("c", as("ann"), persistent).subscribe("#", 1)
		c.expect("a/1=r retain")
		c.send(subscription(0, "b/#", "a/secret", "orders/#")).expect("SUBACK 87 87 87")
		b.connect("old", as("ann"), v311).send(subscription(0, "b")).expect("SUBACK 80")
		b.connect("sys", as("ann")).subscribe("$SYS/#", 0).expect("$SYS/broker/version=polylog version test retain")
		for _, offline := range []bool{false, true} {
			if offline {
				c.drop()
			}
			if b.publish(msg("a/secret=1", 1), msg("b=2", 1), msg("orders/1=3", 1), msg("a/2=4", 1)); offline {
				c = b.connect("c", as("ann"), persistent)
			}
			equal(t, "payloads", strings.Join(c.drain(), " "), "4")
		}
	}, withRights)
}

func TestTopicPermissionIsTestedAgainstTheFilter(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.permit("ann", "", "^amq.topic$", "^amq.topic$")
		_, err := b.table.SetTopicPermission(t.Context(), "test", access.TopicPermission{
			User: "ann", Vhost: "/", Exchange: "amq.topic", Write: `^dev\.{client_id}\.`, Read: `^dev\.\*\.{username}$`,
		})
		must(t, err)
		c := b.connect("7", as("ann"))
		c.send(subscription(0, "dev/+/ann", "dev/#")).expect("SUBACK 00 87")
		c.send(msg("dev/8/ann=x", 1)).expect("PUBACK #1 87")
		c.send(msg("dev/7/ann=y", 0)).expect("dev/7/ann=y")
	}, withRights)
}

func TestOtherTopicsOfTheLogNeedTheirOwnRights(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.permit("ann", "", "^(amq.topic|hers)$", "")
		b.createTopic("hers", nil)
		b.createTopic("orders", nil)
		b.createTopic("ruled", nil)
		b.createTopic("marked", map[string]string{topic.ConfigMQTT: "true"})
		b.createTopic("closed", map[string]string{topic.ConfigMQTT: "false"})
		must(t, b.table.AddACLs(t.Context(), "test", []access.ACL{
			{Principal: "ann", Vhost: "/", Host: "*", Kind: access.KindTopic, Name: "denied", Operation: access.OperationCreate, Deny: true},
		}))
		c := b.connect("c", as("ann"))
		for name, code := range map[string]string{"hers": "", "marked": "", "free": "", "orders": " 87", "x/ruled": " 87", "closed": " 87", "denied": " 87"} {
			c.send(msg(name+"=x", 1)).expect("PUBACK #1" + code)
		}
		b.knock("w", as("ann"), will("orders", 0)).expect("CONNACK 87", closed)
		b.connect("anonymous").send(msg("closed=x", 1)).expect("PUBACK #1 87")
	}, withRights, func(s *setup) { s.view.Rules = []session.Rule{{Filter: "+/ruled", Topic: "ruled"}} })
}

func TestLostRightsEndWhatReliedOnThemOnAnyNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t, withRights).nodes
		a, b := nodes[0], nodes[1]
		a.rules("ann readwrite a/#", "ann readwrite b/#", "bob readwrite a/#")
		witness := a.connect("witness").subscribe("+/will", 0)
		ann := b.connect("ann", as("ann"), will("b/will", 0)).subscribe("a/1", 0).subscribe("b/1", 0)
		bob := b.connect("bob", as("bob"), will("a/will", 0))
		token := b.connect("token", user("t", "token"), will("t/will", 0))

		a.rules("ann readwrite a/#", "bob readwrite a/#")
		a.publish(msg("b/1=x", 1), msg("a/1=y", 1))
		ann.expect("a/1=y")
		ann.send(unsubscription("b/1")).expect("UNSUBACK 00")
		ann.drop()
		must(t, a.table.DeleteUser(t.Context(), "test", "bob"))
		time.Sleep(time.Second)
		bob.expect("DISCONNECT 87", closed)
		time.Sleep(time.Minute - 2*time.Second)
		token.expect()
		witness.expect()
		time.Sleep(3 * time.Second)
		token.expect("DISCONNECT 87", closed)
		witness.expect() // an expired token publishes no will
		b.connect("fresh", user("t", "token"), will("t/will", 0)).drop()
		witness.expect("t/will=gone")
	})
}

func TestALateWillNeedsItsTokenOnlyAtItsDueTime(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("in time", user("t", "token"), persistent, will("t/will", 30)).drop()
		b.connect("too late", user("t", "token"), persistent, will("t/will", 90)).drop()
		synctest.Wait()
		b.stop()
		time.Sleep(2 * time.Minute)
		b.start()
		time.Sleep(time.Second)
		wills, err := b.store.Live(b.shard(message.OtherTopic))
		must(t, err)
		equal(t, "wills", wills, 1)
	}, withRights)
}

func TestSessionBelongsToItsUser(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.rules("ann read a/#", "ann read b/#", "bob read b/#", "eve read #")
		ann := b.connect("c", as("ann"), persistent).subscribe("a/1", 1).subscribe("b/1", 1)
		b.knock("c", as("eve")).expect("CONNACK 87", closed)
		b.publish(msg("a/1=unacknowledged", 1))
		ann.expect("a/1=unacknowledged q1 #1")
		ann.drop()
		b.publish(msg("a/1=waiting", 1), msg("b/1=his", 1))
		b.cutPower()
		b.knock("c", as("eve"), persistent).expect("CONNACK 87", closed)

		b.permit("bob", "^mqtt-subscription-cqos1$", "", "")
		bob := b.connect("c", as("bob"), persistent)
		equal(t, "what bob gets", strings.Join(bob.drain(), " "), "his")
		b.knock("c", as("ann")).expect("CONNACK 87", closed)
		must(t, b.table.DeleteUser(t.Context(), "test", "bob"))
		equal(t, "a deleted user's session is resumed", b.connect("c", as("eve"), persistent).connack.SessionPresent, false)
	}, withRights)
}

func TestANewUserDoesNotInheritTheSessionOfItsName(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.permit("ann", ".*", ".*", ".*")
		b.connect("c", as("ann"), persistent).subscribe("mail", 1).drop()
		b.publish(msg("mail=private", 1))
		must(t, b.table.DeleteUser(t.Context(), "test", "ann"))
		b.permit("ann", ".*", ".*", ".*")
		b.cutPower()
		c := b.connect("c", as("ann"), persistent)
		equal(t, "the session is resumed", c.connack.SessionPresent, false)
		c.expect()
		c.drop()
		equal(t, "her own session is resumed", b.connect("c", as("ann"), persistent).connack.SessionPresent, true)
	}, withRights)
}

func TestSharedMembersClaimOnlyWhatTheyMayRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t, withRights).nodes
		a, b := nodes[0], nodes[1]
		a.rules("ann read t/ann", "bob read t/bob")
		ann := a.connect("ann", as("ann")).subscribe("$share/g/t/#", 1)
		bob := b.connect("bob", as("bob"), persistent).subscribe("$share/g/t/#", 1)
		expect := func(c *client, want ...string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			if got := c.drain(); !slices.Equal(got, want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		a.publish(msg("t/bob=1", 1), msg("t/nobody=2", 1), msg("t/bob=3", 1), msg("t/ann=4", 1), msg("t/bob=5", 1), msg("t/ann=6", 1))
		expect(ann, "4", "6")
		bob.drop() // without acknowledgements
		a.publish(msg("t/ann=7", 1), msg("t/bob=8", 1))
		expect(ann, "7")
		expect(a.connect("bob", as("bob"), persistent), "1", "3", "5", "8")
	})
}

func TestASubscriptionResumesWhenItsPermissionReturns(t *testing.T) {
	for _, filter := range []string{"a/1", "$share/g/a/1"} {
		for _, reconnects := range []bool{false, true} {
			t.Run(fmt.Sprint(filter, reconnects), func(t *testing.T) {
				scene(t, func(t *testing.T, b *broker) {
					b.rules("ann read a/#", "ann read b/#")
					c := b.connect("c", as("ann"), persistent).subscribe(filter, 1)
					if b.rules("ann read b/#"); reconnects {
						c.drop()
						c = b.connect("c", as("ann"), persistent)
					}
					b.publish(msg("a/1=meanwhile", 1))
					c.expect()
					b.rules("ann read a/#", "ann read b/#")
					b.publish(msg("a/1=later", 1))
					time.Sleep(15 * time.Second)
					equal(t, "payloads", strings.Join(c.drain(), " "), "meanwhile later")
				}, withRights)
			})
		}
	}
}

func TestMessagesKeepTheirOrderWhenTheirTopicIsCreated(t *testing.T) {
	for _, filter := range []string{"valve/#", "#", "$share/g/valve/#", "$share/g/#"} {
		t.Run(filter, func(t *testing.T) {
			scene(t, func(t *testing.T, b *broker) {
				b.permit("device", "", "^amq.topic$", "^amq.topic$")
				b.connect("away", as("device"), persistent).subscribe(filter, 1).drop()
				sender := b.connect("sender", as("device"))
				var want []string
				for i := range 600 { // more than a window, and than a page
					if i == 590 {
						b.createTopic("valve", map[string]string{topic.ConfigMQTT: "true"})
					}
					want = append(want, fmt.Sprint(i))
					sender.send(msg("valve/1="+want[i], 1)).expect("PUBACK #1")
				}
				got := b.connect("away", as("device"), persistent).drain()
				equal(t, "payloads", strings.Join(got, " "), strings.Join(want, " "))
			}, withRights)
		})
	}
}

func TestPublishesThatMayCreateNoTopicReachTheirSubscribers(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for _, name := range []string{"device", "denied"} {
			b.permit(name, "", "^amq.topic$", "^amq.topic$")
		}
		must(t, b.table.AddACLs(t.Context(), "test", []access.ACL{
			{Principal: "denied", Vhost: "/", Host: "*", Kind: access.KindTopic, Name: "chat", Operation: access.OperationRead, Deny: true},
		}))
		online := b.connect("online", as("device")).subscribe("chat/+", 1)
		shared := b.connect("shared", as("device")).subscribe("$share/g/chat/#", 1)
		denied := b.connect("denied", as("denied")).subscribe("#", 1)
		b.connect("offline", as("device"), persistent).subscribe("chat/x", 1).drop()
		b.connect("sender", as("device")).send(retained(msg("chat/x=1", 1)), msg("news=2", 1), msg("chat/x=3", 1)).expect("PUBACK #1", "PUBACK #1", "PUBACK #1")
		if _, err := b.topics.Find("/", "chat"); err == nil {
			t.Error("the device has created a topic")
		}
		time.Sleep(time.Second)
		for _, c := range []*client{online, shared, b.connect("offline", as("device"), persistent)} {
			equal(t, "payloads", strings.Join(c.drain(), " "), "1 3")
		}
		equal(t, "payloads despite a deny", strings.Join(denied.drain(), " "), "2")
		b.connect("late", as("device")).subscribe("chat/#", 0).expect("chat/x=1 retain")
		b.connect("late and denied", as("denied")).subscribe("#", 0).expect()
	}, withRights)
}
