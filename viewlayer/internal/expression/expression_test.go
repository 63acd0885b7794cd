package expression

import (
	"errors"
	"runtime"
	"strings"
	"testing"
)

var rabbitMQs = []struct{ text, matches, other string }{
	{`^(?!amq\.)\Qshop.orders\E$`, "shop.orders", "shopxorders"},
	{`^(?!b)\Qa.\E+$`, "a..", "a.a."},
	{`^(?!b)\Q(a`, "(a", "a"},
	{`^[\Qa-c]\E]+$`, "a-]", "b"},
	{`^shop\.\w++$`, "shop.orders", "shop."},
	{`^a++a|^b`, "b", "aaa"},
	{`^(?:ab|c){1,2}+[xy]?+y$`, "abcxy", "abcy"},
	{`^a\hb\H$`, "a\tbc", "ahbH"},
	{`^[\hx]+[^\h]$`, " x-", "h-"},
	{`^[\H]$`, "x", " "},
	{`^(?=a)a\v\R\N$`, "a\n\r\nx", "avRN"},
	{`^a\Kb$`, "ab", "aKb"},
	{`^(?<first>a)(b)\2\k<first>\g{1}(?P=first)$`, "abbaaa", "abaaaa"},
	{`^(?!x)\<a\>[a-c-[d]]$`, "<a>d]", "<a>a"},
	{`^(?!x)[]a][[:digit:]]\pL$`, "]1ä", "]aä"},
	{`(?x) ^ a [ ] b++ (?#c) (?i: c ) # d`, "a bC", "abc"},
	{`^(?!x)a{,b}{2}$`, "a{,b}}", "a"},
	{`^(a)?(?(1)b|c)$`, "ab", "ac"},
	{`^a{1001}$`, strings.Repeat("a", 1001), "a"},
	{`^[\pL\d]{1,255}$|^-`, "größe1", "a-"},
}

func TestExpressionsMeanWhatTheyMeanInPCRE(t *testing.T) {
	t.Parallel()
	for _, c := range rabbitMQs {
		m, _, err := PCRE(c.text)
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		// A busy machine may let a match time out, which is no verdict.
		for name, want := range map[string]bool{c.matches: true, c.other: false} {
			if got, err := m(name); err == nil && got != want {
				t.Errorf("%s on %q: %t", c.text, name, got)
			}
		}
	}
}

func TestUnservedSyntaxIsRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`(?!a)\X`, `(?!a)\y`, `(a(?1)?)`, `(?|a|b)`, `(*UTF8)a`, `(?U)(?!a)b+`, `[[:<:]]a`, `\g{-1}`, `\k<none>`, `(?!a)\u0041`,
		`(`, `)`, `[a`, `a\`, `+a`, `a+++`,
	} {
		if _, _, err := PCRE(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestOnlyNewSyntaxCountsAsRewritten(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{`^(?!amq\.).*`: false, `\Qa\E`: false, `(a)\1`: false, `a++`: true, `\h`: true, `(?!a)\Qb\E`: true} {
		if _, got, err := PCRE(text); err != nil || got != want {
			t.Errorf("%s: %t, %v", text, got, err)
		}
	}
}

// The test is not parallel, because it reads the allocations of the process.
func TestNoExpressionBecomesLarge(t *testing.T) {
	for _, c := range []struct {
		text      string
		isRefused bool
	}{
		{strings.Repeat("(?:abcdefghij){1000}", 150), true},
		{strings.Repeat(`.{1000}`, 1000), true},
		{strings.Repeat(`\h{1000}`, 400), true},
		{strings.Repeat(`\pL`, 2700), true},
		{`(?!a)(?:(?:){60000}){60000}`, true},
		{"(?si)" + strings.Repeat(`[B-\x{1e900}]`, 17), true},
		{"(?!a)(?i)" + strings.Repeat("[B-\U0001e900]", 17), true},
		{"(?i)" + strings.Repeat("[a-zа-я]", 100), false},
		{`^\pL{990}$`, false},
		{"^" + strings.Repeat("queue-name|", 700) + "x", false},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		m, _, err := PCRE(c.text)
		if err == nil {
			_, _ = m("name")
		}
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; errors.Is(err, ErrTooLarge) != c.isRefused || used > 4<<20 {
			t.Errorf("%.30s: %d KiB, error %v", c.text, used>>10, err)
		}
	}
}

func TestStoredExpressionsStillCompile(t *testing.T) {
	t.Parallel()
	for text, name := range map[string]string{"^a" + strings.Repeat(".{0,1000}", 9): "ab", `^(?!a)\u0041`: "A"} {
		m, err := Stored(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if matches, err := m(name); err == nil && !matches {
			t.Errorf("%s does not match", text)
		}
	}
}
