package rabbitmq

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
)

func TestExportNamesExpressionsThatAnImportRefuses(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	// An earlier release took this expression. It replaces one of the same length in the stored rows.
	refused := strings.Repeat(".{0,1000}", 9)
	former := strings.Repeat("f", len(refused))
	f.addUser("app", "", "-")
	f.want(201, "PUT permissions/%2F/app", `{"configure":"`+former+`","write":"","read":""}`)
	f.want(201, "PUT topic-permissions/%2F/app", `{"exchange":"amq.topic","write":"`+former+`","read":""}`)
	f.want(201, "PUT policies/%2F/p", `{"pattern":"`+former+`","definition":{"max-length":1}}`)
	f.want(201, "PUT operator-policies/%2F/o", `{"pattern":"`+former+`","definition":{"max-length":1}}`)
	if exported := f.want(200, "GET definitions", ``); strings.Contains(exported, "polylog_warnings") {
		t.Errorf("an export that can be imported has warnings: %s", exported)
	}

	var txn logstore.Txn
	for _, prefix := range []string{"access/", "policy/"} {
		f.Store.Scan(prefix, func(key string, value []byte) bool {
			txn.Do = append(txn.Do, logstore.Put(key, []byte(strings.ReplaceAll(string(value), former, refused))))
			return true
		})
	}
	if _, err := f.Store.Commit(t.Context(), txn); err != nil {
		t.Fatal(err)
	}
	f.want(201, "PUT policies/%2F/later", `{"pattern":"x","definition":{"max-length":1}}`) // the node reads its policies again
	exported := f.want(200, "GET definitions", ``, `the permission of \"app\"`, `the topic permission of \"app\"`,
		`the policy \"p\"`, `the operator policy \"o\"`)
	f.want(200, "GET definitions/%2F", ``, `the policy \"p\"`)
	f.want(200, "POST definitions", exported, "allows NOTHING for configure", "allows NOTHING for write", `\"p\" in vhost \"/\" was NOT imported`)
	f.want(204, "POST definitions", strings.ReplaceAll(exported, refused, "^a"))
}
