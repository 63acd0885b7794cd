package message_test

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

func TestAnnotationsOfARequeueShowOnEveryKindOfRecord(t *testing.T) {
	earlier := mappingcases.Table(f("x-why", "old"), f("x-step", "1"))
	all, err := message.Annotate(&earlier, mappingcases.Table(f("x-why", "new"), f("x-death", "no"), f("x-partition", "no"), f("plain", "no")), 100)
	if err != nil || all.Len() != 2 {
		t.Fatalf("the annotations are %v, %v", all.Describe(), err)
	}
	fromKafka, _ := produce(t, kafkaRecord("x-why", "published"))
	for name, rec := range map[string]record.Record{
		"without properties": stored(t, &message.Published{Body: []byte("tea")}),
		"from 0-9-1":         stored(t, withFields(t, message.Properties{}, f("x-why", "published"))),
		"from 1.0":           stored(t, published10(t, encoded10(t, rich10()))),
		"from Kafka":         fromKafka,
	} {
		var d message.Delivered
		var p message.Properties
		o := message.Origin{Topic: "q", Annotations: &all}
		if err := new(message.Converter).ToAMQP(rec, 1, o, &d); err != nil || p.Parse(d.Properties) != nil {
			t.Fatalf("%s: %v", name, err)
		}
		shown := string(p.Headers.Bytes())
		if v, _ := p.Headers.Get("x-why"); !strings.HasSuffix(string(v.Encoded()), "new") || strings.Count(shown, "x-why") != 1 {
			t.Errorf("%s: 0-9-1 gets the headers %q", name, shown)
		}
		if got := received10(t, rec, o).Annotations; got["x-why"] != "new" || got["x-step"] != "1" {
			t.Errorf("%s: 1.0 gets the annotations %v", name, got)
		}
	}
}

func TestAnExactEncodingCountsOnlyWhileItsHeaderAgrees(t *testing.T) {
	const symbolTea = "owN0ZWE" // sym8 "tea"
	for _, c := range []struct {
		header, exact string
		isSymbol      bool
	}{{"tea", symbolTea, true}, {"coffee", symbolTea, false}, {"tea", symbolTea[:4], false}, {"tea", "?", false}} {
		rec := stored(t, withFields(t, message.Properties{}, f("x-drink", c.header), f("x-amqp1:x-drink", c.exact)))
		var d message.Delivered10
		if err := new(message.AMQP10).FromRecord(rec, 1, message.Origin{}, &d); err != nil {
			t.Fatal(err)
		}
		if head := string(d.Head); strings.Contains(head, "x-drink\xa3") != c.isSymbol || !strings.Contains(head, c.header) || strings.Contains(head, "x-amqp1") {
			t.Errorf("%+v is delivered as %q", c, head)
		}
	}
}
