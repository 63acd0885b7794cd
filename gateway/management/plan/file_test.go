package plan_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/plan"
)

// fileOf builds a definitions file. Each line is one of:
//
//	queue NAME [ARGUMENTS]
//	bind EXCHANGE QUEUE KEY
//	user NAME WRITE READ
//	limit USER EXCHANGE WRITE READ
//	SECTION ENTRY
func fileOf(lines string) []byte {
	file := map[string][]any{}
	type entry = map[string]any
	add := func(section string, e any) { file[section] = append(file[section], e) }
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		switch w := append(strings.Fields(line), "{}"); w[0] {
		case "queue":
			add("queues", entry{"name": w[1], "arguments": json.RawMessage(w[2])})
		case "bind":
			add("exchanges", entry{"name": w[1], "type": "topic"})
			add("bindings", entry{"source": w[1], "destination": w[2], "destination_type": "queue", "routing_key": w[3]})
		case "user":
			add("permissions", entry{"user": w[1], "configure": "", "write": w[2], "read": w[3]})
		case "limit":
			add("topic_permissions", entry{"user": w[1], "exchange": w[2], "write": w[3], "read": w[4]})
		default:
			add(w[0], json.RawMessage(w[1]))
		}
	}
	text, _ := json.Marshal(file) // an invalid entry gives no file, and so fails the test
	return text
}

func planOf(t *testing.T, lines string) plan.Plan {
	t.Helper()
	vhosts, err := definitions.Topologies(fileOf(lines), "")
	if err != nil {
		t.Fatal(err)
	}
	return plan.For(vhosts)
}

const shop = `
	queue billing
	queue staff
	bind events billing order.paid
	bind events staff hr.*
`

func shovel(ends string) string {
	return `parameters {"component":"shovel","name":"s","value":{"src-uri":"amqp://","dest-uri":"amqp://",` + ends + `}}`
}

func TestPlansOfFiles(t *testing.T) {
	t.Parallel()
	const rejects = `queue work {"x-dead-letter-exchange":"dlx"}` + "\nqueue failed\nbind events work job\nbind dlx failed #\n"
	const single = `queue ledger {"x-single-active-consumer":true}` + "\nbind events ledger a\n"
	var many strings.Builder
	for i := range 60 {
		fmt.Fprintf(&many, "bind events billing k%d\n", i)
	}
	for name, c := range map[string]struct{ file, has, lacks string }{
		"consumer":            {shop + "user ann ^$ ^billing$", "allow-read ann order.paid\n", "hr.any -|allow-write|accident"},
		"unrestricted user":   {shop + "user ann .* .*", "", "permission"},
		"producer":            {shop + "user ann ^events$ ^$", "allow-write ann events.hr.any order.paid\n", "allow-read"},
		"restricted producer": {single + "user ann ^events$ ^$\nlimit ann events ^{username}|^a ^$\nqueue b {\"x-single-active-consumer\":true}\nbind events b c", "allow-write ann a\n|stays paired", "unpair"},
		"one key of many":     {shop + "user ann ^events$ ^$\nlimit ann events ^hr\\.hired$ ^$", "allow-write ann events.hr.any\n", ""},
		"many topics":         {shop + many.String() + "user ann ^events$ ^$", "ann may publish to it|allow-write USER TOPIC", "allow-write ann"},
		"two consumers":       {shop + "user ann ^$ ^billing\nuser bob ^$ (?!x)illin", "one of ann, bob|allow-read USER order.paid", "allow-read ann"},
		"one can bind":        {shop + "user ann ^$ ^billing\nuser bob ^$ ^bill\nlimit bob events ^$ ^hr", "allow-read ann order.paid\n", "allow-read bob"},
		"restricted consumer": {shop + "user ann ^$ ^staff$\nlimit ann events ^$ ^hr\\.hired$", "consumer group that reads staff:\n|keeps user ann", "allow-read"},
		"granted already": {shop + "user ann ^$ ^billing$\n" +
			`polylog_acls {"acls":[{"principal":"ann","host":"*","kind":"topic","name":"order.","prefixed":true,"operation":"Read"}]}`, "", "allow-read"},
		"reserved user name": {shop + `users {"name":"anonymous"}` + "\nuser anonymous ^events$ ^billing$\nuser * ^$ ^staff$", "", "permission"},
		"skipped policy":     {shop + `policies {"name":"p","pattern":"(a(?1))","priority":1.5,"definition":{"max-length":1}}`, "move billing", ""},
		"accidents": {shop + "user ann ^order ^(billing|events)", "read permission of user ann also matches the new topic events.hr.any|" +
			"write permission of user ann also matches the new topic order.paid|list the new topics that they match.\nSetup", ""},
		"refused writer":    {shop + "user ann ^order ^$\nlimit ann events ^$ ^$", "", "accident"},
		"harmless accident": {shop + "user ann ^$ events\nlimit ann events ^$ ^order", "events.hr.any, probably by accident. Its topic permission", ""},

		"order on one topic":  {single, "group ledger reads a\n", "loses:    order"},
		"order on two topics": {single + "bind events ledger b", "group ledger reads ledger\n", "loses:"},

		"shovel's source":   {shop + shovel(`"src-queue":"billing","dest-queue":"other"`), "billing stays: a shovel", "move billing|Queue other"},
		"AMQP 1.0 shovel":   {shop + shovel(`"src-protocol":"amqp10","src-address":"/queues/billing"`), "billing stays: a shovel", "move billing"},
		"shovel's target":   {shop + shovel(`"src-queue":"other","dest-queue":"billing"`), "consumer group that reads billing:\n", ""},
		"shovel's new name": {shop + shovel(`"src-queue":"other","dest-queue":"order.paid"`), "events, any other key: topic to.events", "topic order.paid"},
		"shovel's exchange": {shop + shovel(`"src-exchange":"events","src-exchange-key":"#","dest-queue":"other"`), "topic to.events", "unpair"},
		"remote source":     {shop + shovel(`"src-uri":"amqp://far","src-queue":"billing","dest-queue":"other"`), "move billing", "stays"},
		"federated queue": {shop + `parameters {"component":"federation-upstream","name":"u","value":{"uri":"amqp://far"}}` + "\n" +
			`policies {"name":"p","pattern":"^staff","definition":{"federation-upstream":"u"}}`, "staff stays: a shovel|move billing", ""},

		"dead letters":              {rejects, "failed is a dead-letter queue", "work is a dead|delete failed"},
		"share group first":         {rejects, "Queue work: share group work reads work\n  switch:   replace the workers one at a time; release to retry, reject to dead-letter\n|keeps:    dead-letters, parallelism\n  or, as a|Java client 4.2", "queue delete"},
		"grants of the alternative": {rejects + "user ann ^$ ^work$", "allow-read ann job\n    switch:   polylog permission allow-write ann to.dlx\n    switch:   polylog move work", "\n  polylog permission"},
		"topic of the alternative":  {rejects + "user ann ^dlx$ ^work$", "reads job:\n    switch:   polylog topic create to.dlx|produce it to topic to.dlx", "pair dlx|dlx, any|\n  polylog permission"},
		"topic of a consumer group": {rejects + `queue one {"x-dead-letter-exchange":"dlx","x-single-active-consumer":true}`, "\n  polylog exchange pair dlx", "to.dlx"},
		"dead letters by name":      {`queue work {"x-dead-letter-exchange":"","x-dead-letter-routing-key":"failed"}` + "\nqueue failed\nuser ann ^$ ^work$", "produce it to topic failed|allow-write ann failed\n", ""},
		"expiring delay queues": {`queue wait {"x-dead-letter-exchange":"","x-message-ttl":1000,"x-expires":9000}` + "\nbind retry wait wait\n" +
			`queue later {"x-dead-letter-exchange":"","x-message-ttl":1000,"x-expires":9000}` + "\n" +
			`queue work {"x-dead-letter-exchange":"","x-dead-letter-routing-key":"later"}`, "it expires|reject to retry through the delay queue", "topic wait|topic later|topic set wait"},
		"by name":       {`queue work {"x-dead-letter-exchange":"","x-dead-letter-routing-key":"failed"}` + "\nqueue failed", "failed is a dead-letter queue", ""},
		"after a delay": {rejects + `queue wait {"x-dead-letter-exchange":"dlx","x-message-ttl":1000}`, "wait stays", "is a dead-letter queue"},
		"and publishes": {rejects + "bind events failed other", "", "is a dead-letter queue"},
		"on a shared exchange": {`queue work {"x-dead-letter-exchange":"events","x-dead-letter-routing-key":"bad"}` +
			"\nqueue failed\nqueue audit\nbind events work job\nbind events failed bad\nbind events audit #", "failed is a dead-letter queue", "audit is a dead"},
	} {
		var text strings.Builder
		p := planOf(t, c.file)
		if err := p.Print(&text); err != nil {
			t.Fatal(err)
		}
		for parts, want := range map[string]bool{c.has: true, c.lacks: false} {
			for part := range strings.SplitSeq(parts, "|") {
				if part != "" && strings.Contains(text.String(), part) != want {
					t.Errorf("%s: the plan should have %q: %t\n%s", name, part, want, &text)
				}
			}
		}
	}
}

func TestPlanOfOneQueueHasOnlyItsSteps(t *testing.T) {
	t.Parallel()
	vhosts, err := definitions.Topologies(fileOf(shop+"queue mail\nbind mails mail new\nqueue log\nbind logs log line\nuser ann ^mails$ ^billing$\nuser bob ^events$ ^log$"), "")
	if err != nil {
		t.Fatal(err)
	}
	v := plan.ForQueue(vhosts, "billing").Vhosts[0]
	const want = "[polylog exchange pair events -topic-per key -wildcards polylog exchange pair mails -topic-per key polylog permission allow-write ann new]"
	if got := fmt.Sprint(v.Setup); got != want || len(v.Queues) != 1 || len(v.Producers) != 3 || len(plan.ForQueue(vhosts, "missing").Vhosts) > 0 {
		t.Errorf("the plan is %+v", v)
	}
}

func TestStreamedJSONHasTheWholePlan(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	var read plan.Plan
	p := planOf(t, shop+`queues {"vhost":"other","name":"q"}`)
	if err := p.WriteJSON(&text); err != nil || json.Unmarshal([]byte(text.String()), &read) != nil || !reflect.DeepEqual(read, p) {
		t.Errorf("%+v becomes %s (%v)", p, &text, err)
	}
}

func TestAFileThatWouldNeedTooMuchMemoryIsRefused(t *testing.T) {
	t.Parallel()
	for want, file := range map[string]string{
		"too many entries": `{"policies":[` + strings.Repeat(`{"name":"p","pattern":"[a-z]{900}","definition":{"max-length":1}},`, 3000) + `{}]}`,
		"more than 4 MiB":  `{"queues":[{"name":"q","x":[` + strings.Repeat(`{"":{}},`, 600_000) + `0]}]}`,
	} {
		if _, err := definitions.Topologies([]byte(file), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
