package message

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
)

func profileNamed(name string) Profile { return Profile(slices.Index(ProfileNames(), name)) }

// profiledText delivers a batch's first record, and describes its headers and two properties.
func profiledText(t testing.TB, b *record.Builder, o Origin) string {
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	it := batch.Iter(nil)
	it.Next()
	var d Delivered
	var p Properties
	if err := new(Converter).ToAMQP(it.Record(), noTime, o, &d); err != nil {
		t.Fatal(err)
	}
	if err := p.Parse(d.Properties); err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprintf("(%s|%s)", p.ContentType, p.CorrelationID)
	for it := p.Headers.Fields(); it.Next(); {
		value, _ := appendText(nil, it.field.Value)
		text += fmt.Sprintf(" %s=%c%s", it.field.Name, it.field.Value.Type(), value)
	}
	return text
}

func producedWith(headers string) *record.Builder {
	var all []record.RecordHeader
	for pair := range strings.FieldsSeq(headers) {
		name, value, _ := strings.Cut(pair, "=")
		all = append(all, record.RecordHeader{Key: []byte(name), Value: []byte(value)})
	}
	b := record.NewBuilder()
	b.Append(0, nil, []byte{}, all)
	return b
}

func TestProfilesAdaptKafkaRecords(t *testing.T) {
	for _, c := range [][3]string{
		{
			"spring", `contentType="a/b" n=3 bad=x id="u" ` + springTypesName +
				`={"contentType":"java.lang.String","n":"java.lang.Long","bad":"java.lang.Integer","id":"java.util.UUID"}`,
			`(a/b|) x-partition=l0 contentType=Sa/b n=l3 bad=Sx id=Su`,
		},
		{
			"spring", `a=5000 b="1970-01-01T00:00:05.123Z" c=-1 ` + springTypesName + `={"a":"java.util.Date","b":"java.util.Date","c":"java.util.Date"}`,
			`(|) x-partition=l0 a=T1970-01-01T00:00:05Z b=T1970-01-01T00:00:05Z c=S-1`,
		},
		{
			"spring", `a=12.50 b=1E+3 c=99999999999 ` + springTypesName + `={"a":"java.math.BigDecimal","b":"java.math.BigDecimal","c":"java.math.BigDecimal"}`,
			`(|) x-partition=l0 a=D12.50 b=S1E+3 c=S99999999999`,
		},
		{
			"spring", `a=["x",1,5000000000,1.5,true,null] b=[] c=[{"e":1}] d=null ` + springTypesName +
				`={"a":"java.util.ArrayList","b":"java.util.ImmutableCollections$ListN","c":"java.util.ArrayList","d":"java.util.ArrayList"}`,
			`(|) x-partition=l0 a=A["x",1,5000000000,1.5,true,null] b=A[] c=S[{"e":1}] d=Snull`,
		},
		{"spring", "n=3 " + springTypesName + "={", "(|) x-partition=l0 n=S3 " + springTypesName + "=S{"},
		{"faststream", "correlation_id=c", "(|c) x-partition=l0 correlation_id=Sc"},
		{"faststream", "correlation_id=c reply_to=r", "(|urn:faststream:Yw) x-partition=l0 correlation_id=Sc reply_to=Sr"},
		{"watermill", "a=1", "(|) x-partition=S0 a=S1"},
	} {
		if got := profiledText(t, producedWith(c[1]), Origin{Profile: profileNamed(c[0])}); got != c[2] {
			t.Errorf("%s makes %s of %s, want %s", c[0], got, c[1], c[2])
		}
	}
}

func TestSpringListsOnlyHeadersThatJSONPreserves(t *testing.T) {
	var b TableBuilder
	b.Value("price", Value{[]byte{byte(TypeDecimal), 2, 0, 0, 4, 226}})
	for name, fill := range map[string]func(){
		"plain": func() { b.Text("", "x"); b.Int32("", 1); b.Double("", 1.5) },
		"whole": func() { b.Double("", 2) },
		"bytes": func() { b.Bytes("", []byte("x")) },
		"dates": func() { b.Timestamp("", 5) },
	} {
		b.OpenArray(name)
		fill()
		b.Close()
	}
	p := Properties{Flags: FlagHeaders}
	p.Headers, _ = b.Table()
	var m Published
	m.Properties, _ = p.AppendTo(nil)
	new(Converter).ApplyProfile(profileNamed("spring"), &m, false)
	err := p.Parse(m.Properties)
	list, _ := p.Headers.Get(springTypesName)
	if text, _ := list.Text(); string(text) != `{"price":"java.math.BigDecimal","plain":"java.util.ArrayList"}` {
		t.Errorf("the list is %s (%v)", text, err)
	}
}

func profiledSample(etag string) Published {
	var b TableBuilder
	b.Text("etag", etag)
	b.Int32("n", 3)
	b.Void("parent")
	p := Properties{Flags: FlagHeaders | FlagContentType | FlagCorrelationID, ContentType: []byte("a/b"), CorrelationID: []byte("c")}
	p.Headers, _ = b.Table()
	encoded, _ := p.AppendTo(nil)
	return Published{Properties: encoded}
}

func TestProfilesSurviveRepeatedStoring(t *testing.T) {
	for name, want := range map[string]string{
		"spring":     `(a/b|c) etag=S"v1" n=I3 parent=V contentType=Sa/b`,
		"faststream": `(a/b|c) etag=S"v1" n=I3 correlation_id=Sc`,
	} {
		m := profiledSample(`"v1"`)
		for range 2 { // as for a dead letter that returns to its queue
			var c Converter
			b := record.NewBuilder()
			c.ApplyProfile(profileNamed(name), &m, false)
			if err := c.AppendAMQP(b, 0, &m); err != nil {
				t.Fatal(err)
			}
			if got := profiledText(t, b, Origin{Profile: profileNamed(name)}); got != want {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	}
}

func TestProfilesAllocateNothing(t *testing.T) {
	var storing, delivering Converter
	sample := profiledSample("v1")
	for i, name := range ProfileNames() {
		n := testing.AllocsPerRun(10, func() {
			m := sample
			storing.ApplyProfile(Profile(i), &m, false)
			delivering.deliverProfile(Profile(i), &Delivered{Properties: m.Properties}, 0)
		})
		if n > 0 {
			t.Errorf("%s allocates %v times", name, n)
		}
	}
}

func FuzzProfilesKeepPropertiesValid(f *testing.F) {
	f.Add(profiledSample(`"`).Properties, springTypesName+`={"contentType":"java.lang.Byte"} contentType="1"`)
	f.Fuzz(func(t *testing.T, properties []byte, headers string) {
		for i := range profiles {
			var p Properties
			m := Published{Properties: properties}
			new(Converter).ApplyProfile(Profile(i), &m, false)
			if before, after := p.Parse(properties), p.Parse(m.Properties); (before == nil) != (after == nil) {
				t.Errorf("before: %v, after: %v", before, after)
			}
			profiledText(t, producedWith(headers), Origin{Profile: Profile(i)})
		}
	})
}
