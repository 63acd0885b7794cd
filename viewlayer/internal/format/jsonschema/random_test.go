package jsonschema

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

const draft2020 = `"$schema":"https://json-schema.org/draft/2020-12/schema",`

type dice struct{ *rand.Rand }

func (d dice) pick(all ...string) string { return all[d.IntN(len(all))] }

// schema returns up to three keywords, in which each % is a schema.
func (d dice) schema(keywords []string, leaves []string, depth int) string {
	if depth == 0 {
		return d.pick(leaves...)
	}
	var parts []string
	for range 1 + d.IntN(3) {
		keyword := d.pick(keywords...)
		for strings.Contains(keyword, "%") {
			keyword = strings.Replace(keyword, "%", d.schema(keywords, leaves, d.IntN(depth)), 1)
		}
		parts = append(parts, keyword)
	}
	return "{" + strings.Join(parts, ",") + "}"
}

func (d dice) value(depth int) string {
	if n := d.IntN(4); depth > 0 && n < 2 {
		var parts []string
		for range d.IntN(3) {
			parts = append(parts, []string{d.pick(`"a":`, `"b" : `, `"c":`, `"\u0061":`), ""}[n]+d.value(depth-1))
		}
		return "{["[n:n+1] + strings.Join(parts, ", ") + "}]"[n:n+1]
	}
	return d.pick(`null`, `true`, `false`, `0`, `1`, `-1`, `1.0`, `1.5`, `2`, `1e0`, `0.99999999999999999999`, `1.00000000000000000001`, `1e9999`,
		`9007199254740993`, `""`, `"a"`, `"ab"`, `"é"`, `"\n"`, `"\u0061"`, `"\ud83d\ude00"`, `"abc"`, `"2026-01-31"`)
}

func mustParse(t testing.TB, text string) *schema {
	t.Helper()
	s, err := Parser{Now: time.Now, Bulky: make(chan struct{}, 1)}.Parse(text, nil)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return s.(*schema)
}

func TestSkimmingTakesOnlyWhatTheLibraryTakes(t *testing.T) {
	t.Parallel()
	keywords := []string{
		`"type":"integer"`, `"type":["number","null"]`, `"type":["object","array","string"]`, `"enum":["a",null,1,[]]`, `"const":"ab"`,
		`"properties":{"a":%,"b":%}`, `"required":["a","c"]`, `"required":["b"]`, `"additionalProperties":%`, `"items":%`, `"minItems":1`, `"maxItems":1`,
		`"minLength":2`, `"maxLength":1`, `"pattern":"^a"`, `"format":"date"`, `"minimum":1`, `"maximum":1`, `"exclusiveMinimum":1`, `"exclusiveMaximum":1.5`,
		`"maximum":9007199254740992`, `"oneOf":[%,%]`, `"anyOf":[%,%]`, `"allOf":[%]`, `"$ref":"#/$defs/text"`, `"not":%`, `"uniqueItems":true`, `"multipleOf":2`,
	}
	leaves := []string{`true`, `false`, `{"type":"null"}`, `{"type":"integer"}`, `{"type":"number"}`, `{"$ref":"#/$defs/text"}`}
	d, taken := dice{rand.New(rand.NewPCG(1, 2))}, 0
	for range 250 {
		s := mustParse(t, `{`+d.pick("", draft2020)+`"$defs":{"text":{"type":"string"}},`+d.schema(keywords, leaves, 3)[1:])
		for i := range 100 {
			payload := d.value(2)
			if at := d.IntN(len(payload)); i%3 == 0 { // it is seldom JSON then
				payload = payload[:at] + d.pick("", ",", "0", `"`, `\`, "\x00", "\n", "\xff", "-", ".", "e", "]", "}") + payload[at+d.IntN(2):]
			}
			if !s.shape.takes([]byte(payload)) {
				continue
			}
			taken++
			if err := s.validate([]byte(payload)); err != nil {
				t.Fatalf("%s has taken %q: %v", s.text, payload, err)
			}
		}
	}
	if taken < 2500 {
		t.Errorf("only %d payloads were skimmed", taken)
	}
}

func TestACommonSchemaIsSkimmed(t *testing.T) {
	t.Parallel()
	s := mustParse(t, `{"title":"Order","type":"object","required":["id"],"additionalProperties":false,
		"definitions":{"line":{"type":"object","properties":{"sku":{"type":"string","pattern":"^[a-z]+$"},"count":{"type":"integer","minimum":1}}}},
		"properties":{"id":{"type":"string","format":"uuid"},"state":{"enum":["open","paid"]},"note":{"type":["string","null"],"maxLength":99},
		"gift":{"oneOf":[{"type":"null"},{"$ref":"#/definitions/line"}]},"lines":{"type":"array","items":{"$ref":"#/definitions/line"}}}}`)
	payload := `{"id": "0a1b2c3d-0000-4000-8000-000000000000", "state": "paid", "note": "caf\u00e9\n", "gift": null,
		"lines": [{"sku": "tea", "count": 1, "more": {"a": [1.5e3]}}]} `
	if !s.shape.takes([]byte(payload)) {
		t.Error("the payload goes to the library")
	}
}

func TestAVerdictOnUnevaluatedPartsHoldsForAllValues(t *testing.T) {
	t.Parallel()
	leaves := []string{`true`, `false`, `{"type":"string"}`, `{"type":"number"}`}
	inPlace := []string{`"allOf":[%,%]`, `"anyOf":[%,%]`, `"if":%,"then":%,"else":%`}
	for keyword, c := range map[string]struct{ keywords, values []string }{
		"unevaluatedProperties": {
			[]string{`"properties":{"a":%}`, `"properties":{"b":%}`, `"patternProperties":{"^[bc]":%}`, `"additionalProperties":%`, `"required":["a"]`, `"dependentSchemas":{"a":%}`},
			strings.Fields(`{} {"a":1} {"a":""} {"b":1} {"b":""} {"c":1} {"d":1} {"d":""} {"a":1,"b":""} {"a":"","b":1} {"a":1,"b":1} {"a":"","c":""} {"a":1,"d":""}`),
		},
		"unevaluatedItems": {
			[]string{`"prefixItems":[%]`, `"prefixItems":[%,%]`, `"items":%`, `"contains":%`},
			strings.Fields(`[] [1] [""] [null] [1,1] [1,""] ["",1] ["",""] ["",null] [1,1,""] ["","",1] [1,1,1]`),
		},
	} {
		d, proofs := dice{rand.New(rand.NewPCG(3, 4))}, 0
		var all []*schema
		for range 60 {
			text := d.schema(append(append(c.keywords, inPlace...), `"`+keyword+`":%`), leaves, 2)
			all = append(all, mustParse(t, `{`+draft2020+`"`+keyword+`":`+d.pick(leaves[1:]...)+`,`+text[1:]))
		}
		for _, r := range all {
			if problems := r.Reads(mustParse(t, r.text)); problems != nil {
				t.Errorf("%s does not read itself: %q", r.text, problems)
			}
			for _, w := range all {
				if r == w || r.Reads(w) != nil {
					continue
				}
				proofs++
				for _, value := range c.values {
					if w.validate([]byte(value)) == nil && r.validate([]byte(value)) != nil {
						t.Fatalf("%s\nis said to read %s\nand refuses %s", r.text, w.text, value)
					}
				}
			}
		}
		if proofs < 30 {
			t.Errorf("%s: only %d pairs were compatible", keyword, proofs)
		}
	}
}

func TestChangesBelowUnevaluatedKeywords(t *testing.T) {
	t.Parallel()
	object := func(base string) string {
		return `"type":"object","unevaluatedProperties":false,"$ref":"#/$defs/base","$defs":{"base":{"required":["id"],"properties":{"id":{"type":"string"}` + base + `}}}`
	}
	union := func(card string) string {
		return `"unevaluatedProperties":false,"oneOf":[{"required":["cash"],"properties":{"cash":true}},{"required":["card"],"properties":{"card":true` + card + `}}]`
	}
	for _, c := range [][2]string{ // the second reads the first, and not the other way round
		{object(``), object(`,"note":{"type":"string"}`)},
		{union(``), union(`,"pin":true`)},
		{`"prefixItems":[{}],"unevaluatedItems":false`, `"prefixItems":[{},{"type":"number"}],"unevaluatedItems":false`},
		{`"allOf":[{"prefixItems":[{}]}],"unevaluatedItems":{"type":"null"}`, `"allOf":[{"prefixItems":[{},{}]}],"unevaluatedItems":{"type":"null"}`},
	} {
		narrow, wide := mustParse(t, `{`+draft2020+c[0]+`}`), mustParse(t, `{`+draft2020+c[1]+`}`)
		if problems := wide.Reads(narrow); problems != nil || narrow.Reads(wide) == nil {
			t.Errorf("from %s to %s: %q, and back: %q", c[0], c[1], problems, narrow.Reads(wide))
		}
	}
}
