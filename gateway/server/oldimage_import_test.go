package server

import (
	"crypto/sha512"
	"encoding/base64"
	"net"
	"net/http"
	"strings"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config/oldimage"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// swapped returns the options of a broker in the image that has found an old broker's setup.
func swapped(t *testing.T, dir string, old oldimage.Setup) Options {
	c := configure(t, settings{"data": dir, "container.guess": "true"})
	c.OldImage = old
	return Options{Config: c, Log: zap.NewNop()}
}

func oldFile(text string) *oldimage.File { return &oldimage.File{Name: "/mounted", Text: []byte(text)} }

func TestImageImportsDefinitionsOnlyIntoItsOwnData(t *testing.T) {
	t.Parallel()
	const valid = `{"queues":[{"name":"jobs","vhost":"/"}],"users":[{"name":"app","password":"pw","tags":""}]}`
	for _, row := range []struct {
		text, problem string
		isOlder       bool
	}{
		{valid, "", false},
		{valid, "earlier release", true},
		{`{`, "/mounted was not imported", false},
		{`{"permissions":[{"user":"anonymous","vhost":"/","configure":"","write":"","read":".*"}]}`, "anonymous clients", false},
	} {
		dir := t.TempDir()
		first := swapped(t, dir, oldimage.Setup{})
		if row.isOlder {
			first.Config = configure(t, settings{"data": dir})
		}
		if err := launch(t, first).end(); err != nil {
			t.Fatal(err)
		}
		old := oldimage.Setup{Definitions: []*oldimage.File{oldFile("{}"), oldFile(row.text)}}
		if row.text == valid {
			old.DefinedUsers = []string{"app"}
		}
		b := launch(t, swapped(t, dir, old))
		res, _ := b.send("guest", "GET /api/queues/%2F/jobs", "")
		if want := row.problem == ""; (res.StatusCode == http.StatusOK) != want || b.plan.guess.guest == want {
			t.Errorf("%+v: the queue's status is %d; guest is admitted from the host: %t", row, res.StatusCode, b.plan.guess.guest)
		} else if !want {
			b.awaitProblem("image-setting", row.problem)
		}
	}
}

func TestImageKeepsGuestOutAfterTheDefinitionsAreGone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, users := range [][]string{{"app"}, nil, {"app", "guest"}} {
		b := launch(t, swapped(t, dir, oldimage.Setup{DefinedUsers: users}))
		if err := b.end(); err != nil || b.plan.guess.guest != (len(users) == 2) {
			t.Errorf("with the users %q: %v; guest is admitted from the host: %t", users, err, b.plan.guess.guest)
		}
	}
}

func TestImageCreatesTopicsAndReportsVolumes(t *testing.T) {
	t.Parallel()
	topics, _ := oldimage.New([]string{"KAFKA_CREATE_TOPICS=a:3:1:compact, a:1:1,b:0:1"}, t.TempDir()).Topics()
	storage := oldimage.Storage{Misplaced: "why", NotImported: []string{"/kafka"}}
	b := launch(t, swapped(t, t.TempDir(), oldimage.Setup{Topics: topics, Storage: storage}))
	if _, text := b.send("guest", "GET /api/polylog/topics/%2F/a", ""); !strings.Contains(string(text), "compact") {
		t.Errorf("the topic is %s", text)
	}
	b.awaitProblem("image-setting", `the topic "b"`)
	b.awaitProblem("image-volume", "why")
	b.awaitProblem("image-data", "/kafka")
}

func TestImageImportsMosquittosUsers(t *testing.T) {
	t.Parallel()
	const salt = "twelve bytes"
	sum, encode := sha512.Sum512([]byte("pw"+salt)), base64.StdEncoding.EncodeToString
	hash, dir := ":$6$"+encode([]byte(salt))+"$"+encode(sum[:]), t.TempDir()
	with := func(passwords string, acl *oldimage.File) Options {
		return swapped(t, dir, oldimage.Setup{Mosquitto: oldimage.Mosquitto{LoginSource: "allow_anonymous", Passwords: oldFile(passwords), ACL: acl}})
	}
	b := launch(t, with("invalid", nil))
	b.awaitProblem("image-setting", "requires a login, but there are no users")
	if err := b.end(); err != nil || !b.isRestricted() {
		t.Fatalf("an invalid password file has not closed access (%v)", err)
	}
	b = launch(t, with("pump"+hash, nil))
	c := paho.NewClient(paho.NewClientOptions().AddBroker(b.Addresses()["mqtt"]).SetUsername("pump").SetPassword("pw"))
	awaitToken(t, c.Connect())
	awaitToken(t, c.Publish("any/topic", 1, false, "x"))
	c.Disconnect(0)
	if err := b.end(); err != nil || b.plan.guess.guest {
		t.Fatalf("%v; guest is admitted from the host: %t", err, b.plan.guess.guest)
	}
	b = launch(t, with("valve"+hash, oldFile("user valve\ntopic read a")))
	b.awaitProblem("image-setting", `"pump" is not in /mounted`)
	if acl := b.views.logins.Table().MQTTACL("/"); len(acl["valve"]) != 1 || acl["pump"] != nil {
		t.Errorf("the rules are %v", acl)
	}
}

func TestImageRequiresALoginBesideASASLListener(t *testing.T) {
	t.Parallel()
	logins := oldimage.KafkaLogins{Source: "KAFKA_LISTENERS", Passwords: map[string]string{"app": "pw"}}
	address := launch(t, swapped(t, t.TempDir(), oldimage.Setup{Kafka: logins})).Addresses()["kafka"]
	if loginAsLocal(t.Context(), "kafka", address, nil) == nil {
		t.Error("an anonymous client was served")
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.SASL(plain.Auth{User: "app", Pass: "pw"}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c); err != nil {
		t.Error(err)
	}
}

func TestImageGivesGuestOnlyThePermissionsOfTheDefinitions(t *testing.T) {
	t.Parallel()
	old := oldimage.Setup{DefinedUsers: []string{"guest"}, Definitions: []*oldimage.File{oldFile(`{
		"vhosts":[{"name":"sandbox"},{"name":"payments"}], "users":[{"name":"guest","password":"guest","tags":"administrator"}],
		"permissions":[{"user":"guest","vhost":"sandbox","configure":".*","write":".*","read":".*"}]}`)}}
	dir := t.TempDir()
	b := launch(t, swapped(t, dir, old))
	if got := b.views.logins.Table().Permissions("guest", ""); len(got) != 1 || got[0].Vhost != "sandbox" || !b.definitionsLimitGuest() {
		t.Errorf("guest has %v; anonymous neighbours are refused: %t", got, b.definitionsLimitGuest())
	}
	b.send("guest", "PUT /api/permissions/%2F/guest", `{"configure":".*","write":".*","read":".*"}`)
	if err := b.end(); err != nil {
		t.Fatal(err)
	}
	b = launch(t, swapped(t, dir, old))
	if got := b.views.logins.Table().Permissions("guest", ""); len(got) != 2 || b.definitionsLimitGuest() {
		t.Errorf("after a grant and a restart, guest has %v", got)
	}
}

func TestImageClosesAccessWhileAFileIsNotImported(t *testing.T) {
	t.Parallel()
	for text, isClosed := range map[string]bool{`{"queues":[]}`: false, `{`: true} {
		b := launch(t, swapped(t, t.TempDir(), oldimage.Setup{Definitions: []*oldimage.File{oldFile(text)}}))
		if b.isRestricted() != isClosed || b.isKafkaOpen(false) == isClosed {
			t.Errorf("with %s, restricted is %t and Kafka is open: %t", text, b.isRestricted(), b.isKafkaOpen(false))
		} else if isClosed {
			b.awaitProblem("image-setting", "guest and anonymous clients are refused")
		}
	}
}

func TestImageKeepsTheUsersLocalThatRabbitMQKeptLocal(t *testing.T) {
	t.Parallel()
	file := oldFile(`{"users":[{"name":"app","password":"pw","tags":""},{"name":"ops","password":"pw","tags":""}]}`)
	b := launch(t, swapped(t, t.TempDir(), oldimage.Setup{Definitions: []*oldimage.File{file}, LocalUsers: []string{"ops"}}))
	for user, isAdmitted := range map[string]bool{"app": true, "ops": false} {
		_, err := b.views.logins.Password(user, "pw", access.Client{Remote: &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}})
		if (err == nil) != isAdmitted {
			t.Errorf("the login of %s from another machine gives %v", user, err)
		}
	}
}

func TestImageLeavesKafkasOrdinaryUsersToTheACLs(t *testing.T) {
	t.Parallel()
	logins := oldimage.KafkaLogins{Source: "KAFKA_LISTENERS", Passwords: map[string]string{"admin": "pw", "app": "pw"}, NeedACLs: []string{"app"}}
	table := launch(t, swapped(t, t.TempDir(), oldimage.Setup{Kafka: logins})).views.logins.Table()
	for name, want := range map[string]bool{"admin": true, "app": false} {
		if got := table.Principal(access.Identity{Name: name}, "/", "").May(access.Read, access.Group("any")); got != want {
			t.Errorf("%s may use any group: %t", name, got)
		}
		if got := table.HasTag(access.Identity{Name: name}, access.TagAdministrator); got != want {
			t.Errorf("%s may create ACLs: %t", name, got)
		}
	}
}
