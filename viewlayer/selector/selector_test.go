package selector

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

const testNow = 1_700_000_060_000

func seen(t testing.TB, p *message.Published) *Message {
	head, err := new(message.AMQP10).HeadOf(p)
	if err != nil {
		t.Fatal(err)
	}
	var m Message
	m.Reset(head, testNow)
	return &m
}

// sent returns what selectors see of a message from go-amqp.
func sent(t testing.TB, m *amqp.Message) *Message {
	var s message.Sections
	p := message.Published{RoutingKey: []byte("orders.eu")}
	payload, err := m.MarshalBinary()
	if err == nil {
		err = s.Parse(payload)
	}
	if err == nil {
		err = new(message.AMQP10).ToPublished(&s, &p)
	}
	if err != nil {
		t.Fatal(err)
	}
	return seen(t, &p)
}

func order(t testing.TB) *Message {
	return sent(t, &amqp.Message{
		Header:      &amqp.MessageHeader{Durable: true, Priority: 7},
		Annotations: amqp.Annotations{"x-tenant": "acme", "plain": 1},
		Properties: &amqp.MessageProperties{
			MessageID: uint64(12), CorrelationID: "call-1", Subject: new("order"), UserID: []byte("Bob"), GroupID: new("g"),
			GroupSequence: new(uint32(3)), CreationTime: new(time.UnixMilli(testNow - 60_000)), ContentType: new("text/plain"),
		},
		ApplicationProperties: map[string]any{
			"n": int8(7), "big": int64(math.MaxInt64), "huge": uint64(math.MaxUint64), "price": 2.5, "single": float32(1.1), "nan": math.NaN(),
			"zero":   math.Copysign(0, -1),
			"colour": "red", "digits": "7", "quote": "it's", "word": "größe", "code": "a_%b", "on": true, "off": false, "void": nil,
			"order-id": "o1", "a]b": 1, "$é_1": 1, "bytes": []byte{1, 0xab},
		},
		Data: [][]byte{nil},
	})
}

// conditions has selectors by their dialect and their result for order.
var conditions = map[Dialect]map[truth][]string{
	JMS: {
		yes: {
			"n = 7", "n = 7.0", "7 = n", "n <> 8", "n != 8", "n < 8", "n <= 7", "n > 6.5", "n >= 7", "price = 2.5", "huge > big - 5000",
			"n = 07", "n + 8 = 017", "n = 0x7", "n = 7L", "n = 7.", "price = .25E1", "price = 25e-1d", "single = 1.1f", "0xFFFFFFFFFFFFFFFF = -1",
			"1 + 2 * 3 = n", "(1 + 2) * 3 = 9", "10 - 2 - 1 = n", "n / 2 = 3.5", "n % 4 = 3", "-n = -7", "- -n = +7", "n-1 = 6",
			"big + 1 > 0", "big * big > big", "-big - 2 < 0", "big - 1 <> big", "big * 1 - 1 < big", "-9223372036854775808 < 0", "nan <> nan", "zero = 0",
			"colour = 'red'", "colour <> 'Red'", "colour > 'blue'", "quote = 'it''s'", `"order-id" = 'o1'`, "$é_1 = 1",
			"on", "on = TRUE", "off = false", "NOT off", "on <> off", "(n = 7) = on", "not n = 8 aNd on", "on OR off AND off",
			"n BETWEEN 7 AND 8 AND on", "n NOT BETWEEN 1 AND 6", "n NOT BETWEEN absent AND 6",
			"colour IN ('blue', 'red')", "colour NOT IN ('blue')", "n IN (absent, 3 + 4)",
			"colour LIKE 'r%'", "word LIKE 'gr__e'", "colour NOT LIKE 'r_'", `code LIKE 'a\_\%_' ESCAPE '\'`, "code LIKE '_%%b' ESCAPE 'x'",
			"absent IS NULL", "void IS NULL", "n IS NOT NULL", "absent = 1 OR on", "NOT (absent = 1 AND off)", "NOT digits = 7",
			"JMSPriority = 7", "JMSDeliveryMode = 'PERSISTENT'", "JMSType = 'order'", "JMSMessageID = 'ID:AMQP_ULONG:12'",
			"JMSCorrelationID = 'call-1'", "JMSCorrelationID IN ('ID:AMQP_NO_PREFIX:call-1')", "JMSTimestamp = 1700000000000", "JMSExpiration = 0",
			"JMSXUserID = 'Bob'", "JMSXGroupID = 'g'", "JMSXGroupSeq = 3", "JMSXDeliveryCount = 1", "NOT JMSRedelivered",
			`"x-tenant" = 'acme'`, `"x-routing-key" = 'orders.eu'`, "plain IS NULL",
		},
		no: {
			"n = 8", "single = 1.1", "nan = nan", "nan < 1", "digits = 7", "digits <> 7", "n = '7'", "on = 1", "on > off", "n LIKE '7'",
			"colour LIKE 'R%'", "colour LIKE ''", "n IN ('7')", "absent = 1 AND off", "n BETWEEN 8 AND absent", "colour BETWEEN 1 AND 2", "FALSE",
		},
		unknown: {
			"absent = 1", "absent <> 1", "NOT absent = 1", "void = void", "absent", "NOT absent", "n", "Colour = 'red'", "absent + 1 > 0",
			"colour + 1 > 0", "digits + 1 = 8", "n / 0 = 1", "n % 0 = 1", "price % 2 = 0.5", "absent = 1 OR off", "absent = 1 AND on",
			"absent IN ('a')", "absent NOT IN ('a')", "n IN (1, absent)", "absent LIKE '%'", "absent NOT LIKE 'a'", "absent NOT BETWEEN 1 AND 2",
		},
	},
	SQL: {
		yes: {
			`colour = "red"`, "a.colour = 'red'", "application_properties.n = 7", "[order-id] = 'o1'", "a.[order-id] = 'o1'", "[a]]b] = 1",
			"h.priority = 7", "header.priority > 4", "p.message_id = 12", "properties.subject LIKE 'ord%'", "p.user_id = 0x426F62",
			"p.user_id = 'Bob'", "bytes = 0x01Ab", "p.group_sequence % 3 = 0", "p.[content-type] = 'text/plain'", "p.reply_to IS NULL",
			"p.creation_time = UTC() - 60000", "n = 007", "n + 10 = 017", "JMSPriority IS NULL", "[AND] IS NULL", "p IS NULL",
		},
		no:      {"p.creation_time > UTC()", "p.message_id = '12'"},
		unknown: {"p.absolute_expiry_time > UTC()"},
	},
}

func expect(t *testing.T, m *Message, d Dialect, want truth, texts ...string) {
	t.Helper()
	for _, text := range texts {
		s, err := Parse(text, d)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got := s.root.test(m); got != want || s.Selects(m) != (want == yes) {
			names := [...]string{"false", "unknown", "true"}
			t.Errorf("%s is %s, want %s", text, names[got], names[want])
		} else if lacksTerm(s, m) {
			t.Errorf("%s selects a message without its terms", text)
		}
	}
}

func lacksTerm(s *Selector, m *Message) bool {
	return s.Selects(m) && slices.ContainsFunc(s.Terms(), func(term string) bool {
		_, found := slices.BinarySearch(m.Terms(), term)
		return !found
	})
}

func TestConditionsHaveThreeValues(t *testing.T) {
	t.Parallel()
	m := order(t)
	for d, byResult := range conditions {
		for want, texts := range byResult {
			expect(t, m, d, want, texts...)
		}
	}
}

func TestPropertiesAreFoundAmongMany(t *testing.T) {
	t.Parallel()
	properties := map[string]any{}
	for i := range 2 * namedKept {
		properties["p"+strconv.Itoa(i)] = i
	}
	m := sent(t, &amqp.Message{ApplicationProperties: properties})
	for range 2 {
		expect(t, m, JMS, yes, "p0 = 0 AND p99 = 99 AND p1000 = 1000", "p IS NULL")
		m.Reset(m.head, 0)
	}
}

func TestIDsLookAsJMSShowsThem(t *testing.T) {
	t.Parallel()
	for want, id := range map[string]any{
		"ID:1": "ID:1", "ID:AMQP_BINARY:01AB": []byte{1, 0xab}, "ID:AMQP_UUID:01000000-0000-0000-0000-0000000000ab": amqp.UUID{0: 1, 15: 0xab},
	} {
		m := sent(t, &amqp.Message{Properties: &amqp.MessageProperties{MessageID: id, CorrelationID: id}})
		expect(t, m, JMS, yes, "JMSMessageID = '"+want+"'", "JMSCorrelationID = '"+want+"'")
	}
}

func TestTextsOfOtherProtocolsCountAsWhatTheySpell(t *testing.T) {
	t.Parallel()
	var headers message.TableBuilder
	for name, text := range map[string]string{"n": "150", "price": "-1.5e1", "on": "True", "word": "Inf", "empty": "", "zip": "007", "x-hop": "2"} {
		headers.Text(name, text)
	}
	table, _ := headers.Table()
	properties := message.Properties{Flags: message.FlagHeaders | message.FlagType, Headers: table, Type: []byte("order")}
	encoded, _ := properties.AppendTo(nil)
	m := seen(t, &message.Published{Properties: encoded})
	expect(t, m, JMS, yes, "n > 99", "99 < n", "n = '150'", "n LIKE '1%'", "n IN (1, 150)", "n + price = 135", "on", "on = TRUE", "zip = 7",
		`"x-hop" = 2`, "JMSType = 'order'", "JMSPriority = 4", "JMSDeliveryMode = 'NON_PERSISTENT'", "JMSMessageID IS NULL")
	expect(t, m, JMS, no, "word > 0", "empty = 0", "zip = '7'", "n = TRUE", "on = 1")
}

func TestErrorsNameThePlaceAndTheCause(t *testing.T) {
	t.Parallel()
	for d, cases := range map[Dialect]map[string]string{
		JMS: {
			"é =": "at character 4: expected a name or a value, but the text ends", "a = 1 b": `at character 7: expected an operator or the end, but found "b"`,
			"a == 1": `found "="`, "a = 'x": "closing ' is missing", "(a": "expected )", "a ? 1": "unexpected character '?'", "\xff": "UTF-8", "#": "unexpected character",
			"a = 09": "not a number", "a = 1e": "not a number", "a = 1e999": "too large", "a = 1.5L": "not a number", "a = 1AND b": "not a number",
			"1": "expected a condition", "a + 1": "expected a condition", "'a' AND b": "expected a condition", "NOT 1": "expected a condition",
			"a + 'x' = 1": "expected a number", "1 = 'x'": "expected a number", "a > TRUE": "only with = and <>", "(a = 1) BETWEEN b AND c": "only with = and <>",
			"a = NULL": "use IS NULL", "a IS 1": "expected NULL", "a NOT 1": "BETWEEN, IN or LIKE", "a IN ()": "a name or a value", "a BETWEEN 1": "expected AND",
			"a LIKE b": "a quoted string", "a LIKE 'x' ESCAPE 'ab'": "one character", "a LIKE 'x!' ESCAPE '!'": "ends with its escape",
			"order-id = 'x'": "hyphen", "p.subject = 'x'": "double quotes", "UTC() > 1": "not supported", "[a] = 1": "unexpected character",
			strings.Repeat(" ", LengthMax+1):                                      "at most 8192",
			strings.Repeat("(", depthMax+1) + "a":                                 "100 deep",
			strings.Repeat("NOT ", depthMax+1) + "a":                              "100 deep",
			strings.Repeat("-", depthMax+1) + "a = 1":                             "100 deep",
			"a LIKE '%" + strings.Repeat("a_", passesMax/2) + "b%'":               "64 LIKE substrings",
			strings.Repeat("a LIKE '%b%' OR ", passesMax+1) + "absent":            "64 LIKE substrings",
			strings.Repeat("a < b OR ", passesMax+1) + "absent":                   "comparisons of two fields",
			"JMSType IN (" + strings.Repeat("b, ", passesMax) + "b)":              "comparisons of two fields",
			strings.Repeat("a BETWEEN b AND c OR ", passesMax/2) + "a LIKE '%b%'": "comparisons of two fields",
		},
		SQL: {
			"m.x = 1": "is not header, properties", "h.ttl = 1": `"ttl" of h is not supported`, "p.colour = 1": "not supported", "p. = 1": "expected a name",
			"LOWER(a) = 'x'": `"LOWER" is not supported`, "a = 0x123": "not a number", "a = 5L": "not a number", "[a = 1": "closing ] is missing",
		},
	} {
		for text, want := range cases {
			if s, err := Parse(text, d); s != nil || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%.60s: got %v, want %q", text, err, want)
			}
		}
	}
	if _, err := Parse(strings.Repeat("a = b OR a = 'b' OR a < b + 1 OR ", passesMax)+"absent", JMS); err != nil {
		t.Errorf("a selector at the limit is refused: %v", err)
	}
	if s, err := Parse(" \n", JMS); s != nil || err != nil || !s.Selects(nil) {
		t.Errorf("a blank selector is %v, %v", s, err)
	}
}

// words returns all texts of up to n characters of an alphabet.
func words(alphabet string, n int) []string {
	all := []string{""}
	for i := 0; len([]rune(all[i])) < n; i++ {
		for _, r := range alphabet {
			all = append(all, all[i]+string(r))
		}
	}
	return all
}

func TestLikeAgreesWithRegularExpressions(t *testing.T) {
	t.Parallel()
	texts, translate := words("aé", 5), strings.NewReplacer("%", ".*", "_", ".")
	for _, written := range words("aé_%", 5) {
		p, _ := parsePattern(written, "")
		oracle := regexp.MustCompile("^" + translate.Replace(written) + "$")
		for _, text := range texts {
			if got := p.matches(text); got != oracle.MatchString(text) {
				t.Fatalf("%q LIKE %q is %v", text, written, got)
			}
		}
	}
}

func TestEvaluationAllocatesNothing(t *testing.T) {
	m := order(t)
	s, err := Parse("colour LIKE '%e_' AND n * 2 IN (1, 14) AND JMSCorrelationID <> 'x' AND absent IS NULL", JMS)
	if err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(100, func() { m.Reset(m.head, 0); m.Terms(); s.Selects(m) }); n > 0 || !s.Selects(m) {
		t.Errorf("%v allocations, and the result is %v", n, s.Selects(m))
	}
}

// FuzzParse checks that no text harms the parser or the evaluator, and that NOT mirrors each
// result.
func FuzzParse(f *testing.F) {
	for _, d := range []Dialect{JMS, SQL} {
		for _, result := range []truth{no, unknown, yes} {
			for _, text := range conditions[d][result] {
				f.Add(text, uint8(d))
			}
		}
	}
	m := order(f)
	f.Fuzz(func(t *testing.T, text string, dialect uint8) {
		d := Dialect(dialect % 2)
		s, err := Parse(text, d)
		if s == nil {
			if err == nil && strings.TrimSpace(text) != "" {
				t.Fatalf("%q is taken for blank", text)
			}
			return
		}
		if lacksTerm(s, m) {
			t.Fatalf("%q selects a message without its terms", text)
		}
		negated, err := Parse("NOT ("+text+")", d)
		if err != nil {
			if limit := err.Error(); !strings.Contains(limit, " deep") && !strings.Contains(limit, strconv.Itoa(LengthMax)) {
				t.Fatalf("%q cannot be negated: %v", text, err)
			}
		} else if s.root.test(m) != yes-negated.root.test(m) {
			t.Fatalf("%q and its negation disagree", text)
		}
	})
}
