package rabbitmq

import (
	"crypto/sha512"
	"reflect"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

func TestExportAndImportKeepCredentialsAndGrants(t *testing.T) {
	t.Parallel()
	f, other := newFixture(t), newFixture(t)
	verifier := access.NewVerifier(access.SCRAMSHA512, []byte("salt"), access.RoundsMin, make([]byte, sha512.Size))
	deny := access.ACL{Vhost: "/", Principal: "app", Host: "*", Kind: access.KindTopic, Name: "t", Operation: access.OperationRead, Deny: true}
	if err := f.Table.SetVerifiers(t.Context(), "", "ann", map[access.Mechanism]*access.Verifier{access.SCRAMSHA512: &verifier}); err != nil {
		t.Fatal(err)
	}
	if err := f.Table.AddACLs(t.Context(), "", []access.ACL{deny}); err != nil {
		t.Fatal(err)
	}
	f.want(201, "PUT users/app", `{"password":"secret","tags":""}`)
	f.want(200, "PUT polylog/mosquitto-acl/%2F", "pattern read %u/#\nuser limited\n")
	f.want(201, "PUT permissions/%2F/anonymous", `{"configure":"","write":"","read":"^public"}`)
	f.want(201, "PUT topic-permissions/%2F/oauth:device", `{"exchange":"amq.topic","write":"^a","read":""}`)
	exported := f.want(200, "GET definitions", ``)
	for _, into := range []fixture{f, other} {
		into.want(204, "POST definitions", exported)
		into.want(200, "GET polylog/mosquitto-acl/%2F", ``, `pattern read %u/#`, "user limited")
		into.want(200, "GET permissions/%2F/anonymous", ``, "^public")
		into.want(200, "GET topic-permissions/%2F/oauth:device", ``, `"^a"`)
		ann, _ := into.Table.User("ann")
		app, _ := into.Table.User("app")
		acls := into.Table.ACLs("/", func(access.ACL) bool { return true })
		if !reflect.DeepEqual(ann.Verifiers[access.SCRAMSHA512], verifier) || len(app.Verifiers) != 2 || len(acls) != 1 || acls[0] != deny {
			t.Errorf("%+v, %+v, %v", ann, app, acls)
		}
	}

	// An export of an earlier release has such a user with an empty hash and no credential.
	f.want(204, "POST definitions", `{"users":[{"name":"ann","password_hash":"","tags":[]}]}`)
	if ann, _ := f.Table.User("ann"); len(ann.Verifiers) != 1 {
		t.Error("the import has erased a credential")
	}

	app, _ := f.Table.User("app")
	users := strings.LastIndex(exported, app.Hash) // the list users is the last of the file's lists that has it
	f.want(204, "POST definitions", exported[:users]+guestHash+exported[users+len(app.Hash):])
	if app, _ = f.Table.User("app"); app.Hash != guestHash || len(app.Verifiers) != 0 {
		t.Errorf("the former password has outlived an edited hash: %+v", app)
	}
}

func TestImportDoesNotGiveRevokedRightsBack(t *testing.T) {
	t.Parallel()
	f, other := newFixture(t), newFixture(t)
	f.addUser("app", "", "-")
	f.want(200, "PUT polylog/mosquitto-acl/%2F", "pattern read #\n")
	for _, user := range []string{"anonymous", "app"} {
		f.want(201, "PUT permissions/%2F/"+user, `{"configure":"","write":"","read":"^public"}`)
		f.want(204, "DELETE permissions/%2F/"+user, ``)
	}
	other.want(204, "POST definitions", f.want(200, "GET definitions", ``))
	if other.Table.Principal(access.Identity{Name: "app"}, "/", "c").Err() == nil {
		t.Error("the patterns serve a user whose permission was deleted")
	}
	anonymous := other.Table.Principal(access.Identity{Name: access.AnonymousName, Anonymous: true}, "/", "c")
	if anonymous.May(access.Create, access.QueueNamed("q")) {
		t.Error("anonymous clients have their default again")
	}
}
