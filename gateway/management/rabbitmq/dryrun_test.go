package rabbitmq

import (
	"net/http"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/web/api"
)

// examplePath fills in the route's wildcards: v for the vhost, and x for the others.
func examplePath(rt api.Route) string {
	parts := strings.Split(strings.Replace(rt.Path, "{vhost}", "v", 1), "/")
	for i, part := range parts {
		if part[0] == '{' {
			parts[i] = "x"
		}
	}
	return strings.Join(parts, "/")
}

func TestDryRunIsHonouredInEverySpelling(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const file = `{"vhosts":[{"name":"new"}]}`
	for _, query := range []string{
		"dry_run=true", "dry-run=true", "dryRun=True", "DRYRUN=1", "dry_run", "dry_run=", "dry%2Drun=yes", "dry_run[]=on",
		"a=%zz&dry_run=true", "a=b;dry_run=true", "a=b?dry_run=true",
	} {
		f.want(204, "POST definitions?"+query, file)
	}
	for _, query := range []string{"dry_run=All", "dry_run=%zz", "dry_run=false&dry-run=true"} {
		f.want(400, "POST definitions?"+query, file, "either true or false")
	}
	f.want(204, "POST definitions", `{"dry_run":true,`+file[1:])
	f.want(400, "POST definitions", `{"dryRun":null,`+file[1:], "either true or false")
	for _, fields := range []string{`"dry_run":true,"dry_run":false,`, `"dry_run":false, "d\u0072y_run" : true,`} {
		f.want(400, "POST definitions", "{"+fields+file[1:], "either true or false")
		f.want(400, "POST polylog/imports/%2F/topic", "{"+fields+`"name":"t","source":"s","partitions":1}`, "either true or false")
	}
	f.want(204, "POST definitions", "\ufeff"+`{"dry_run":"yes",`+file[1:])
	f.want(400, "POST definitions", strings.Join(strings.Split(`{"dry_run":1,`+file[1:], ""), "\x00")+"\x00", "not in UTF-8")
	f.want(204, "POST definitions", "\xff\xfe"+strings.Join(strings.Split(`{"dry_run":1,`+file[1:], ""), "\x00")+"\x00") // UTF-16
	other := f
	other.change = func(r *http.Request) { r.Header.Set("X-Dry-Run", "true") }
	other.want(204, "POST definitions", file)
	other.change = func(r *http.Request) { r.Header.Set("Content-Type", "multipart/form-data; boundary=b") }
	const part = "--b\r\nContent-Disposition: form-data; name="
	other.want(204, "POST definitions", part+"file\r\n\r\n"+file+"\r\n"+part+"dry-run\r\n\r\ntrue\r\n--b--\r\n")
	other.want(204, "POST definitions", part+"file\r\n\r\n"+`{"dry_run":true,`+file[1:]+"\r\n--b--\r\n")
	f.want(404, "GET vhosts/new", ``)
	other.want(400, "DELETE queues/%2F/any", part+"dry_run\r\n\r\ntrue\r\n--b--\r\n", "has no dry run")

	f.want(200, "POST polylog/imports/%2F/topic?dry-run=1", `{"name":"t","source":"s","partitions":1}`)
	f.want(200, "POST polylog/imports/%2F/topic", `{"name":"t","source":"s","partitions":1,"dry_run":true}`)
	f.want(404, "GET queues/%2F/t", ``)

	f.want(201, "PUT queues/%2F/q", `{"durable":true}`)
	f.want(200, "POST polylog/groups/%2F/g/reset/q?to=earliest&dry_run", ``, `"dry_run":true`)
	f.want(404, "GET polylog/groups/%2F/g", ``)
	f.want(200, "POST polylog/groups/%2F/g/reset/q?to=earliest&dry_run=false", ``, `"dry_run":false`)
	messages := importapi.Messages{Queue: "q", Token: make([]byte, 16), Messages: []importapi.Message{{Body: []byte("\xff")}}}
	f.want(400, "POST polylog/imports/%2F/messages", `{"dry_run":true,`+string(messages.Encode()[1:]), "a dry run takes no messages")

	f.want(204, "POST definitions?dry-run=false&unknown=1", file)
	f.want(200, "GET vhosts/new?dry_run=true", ``)
}

func TestADryRunDoesNotWaitForTheLog(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.check(f.Store.Close())
	f.want(204, "POST definitions?dry_run=true", `{"vhosts":[{"name":"new"}]}`)
}

func TestRouteWithoutADryRunRefusesIt(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("x", "administrator", ".*")
	for _, rt := range allRoutes(nil) {
		if rt.Method != get && !rt.DryRun {
			f.as("x").want(400, rt.Method+" "+examplePath(rt)+"?dry-run=true", ``, "has no dry run")
			for _, body := range []string{`{"dry_run":true,"dry_run":false}`, `[{"dryRun":1}]`} {
				f.as("x").want(400, rt.Method+" "+examplePath(rt), body, "has no dry run")
			}
		}
	}
	f.want(400, "PUT polylog/mosquitto-acl/v", "dry_run=true\n")
	f.want(400, "PUT vhosts/w", `{"dry_run":true}`, "has no dry run")
	f.want(400, "DELETE vhosts/v/deletion/protection", `{"dryRun":"true"}`, "has no dry run")
	f.want(400, "DELETE vhosts/v/deletion/protection", `dry_run=true`, "has no dry run")
	f.want(400, "DELETE vhosts/v/deletion/protection", `{dry_run:true}`, "has no dry run")
	f.want(400, "DELETE vhosts/v/deletion/protection", `{"a":"`+strings.Repeat("x", 5000)+`","dry_run":true}`, "has no dry run")
	f.want(400, "POST vhosts/v/deletion/protection", `{"dry_run":true}`, "has no dry run")
	f.want(204, "DELETE vhosts/v?dry_run=false", ``)
}

func TestDataMayMentionADryRun(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT queues/%2F/dry-run", `{"description":"dry_run"}`)
	f.want(200, "POST exchanges/%2F/amq.default/publish",
		`{"routing_key":"dry-run","payload":"\",\"dry_run\":true","payload_encoding":"string","properties":{"headers":{"dry_run":true}}}`, `"routed":true`)
	f.want(200, "PUT polylog/mosquitto-acl/%2F", "user dry\ntopic read dry/run\n", `"imported":1`)
	f.want(400, "POST definitions", `{"queues":[{"name":"dry-run"]}`, "not valid JSON")
}
