package cli

import "testing"

// The answers are those of re:compile in the Erlang of RabbitMQ 4.2.
func TestTheExportKnowsWhichPatternsRabbitMQRefuses(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{
		`\x{1F600}`, `[a\x{100}]`, `\400`, `(?P<a>x)|(?P<a>y)`, `(?<1st>x)`, `(?<a23456789012345678901234567890123>x)`,
		`\p{Letter}`, `[\P{greek}]`, `\pl`, `[:alpha:]`, `[[.a.]]`, `^*a`, `a\b+`, `a(?i)*`,
		`(?<!a+)b`, `(?<=(a|bc))d`, `(?<=a{1,2})b`, `(a)(?<=\1)`,
	} {
		if refusedPart(pattern) == "" {
			t.Errorf("%s counts as taken", pattern)
		}
	}
	for _, pattern := range []string{
		``, `.*`, `^$`, `^(?!amq\.).*`, `^{username}-.*`, `\x{ff}\377😀+[é-ü]`, `\\x{1000}`, `\Q\x{100}(?P<a>\E(?P<a>x)`, `[(?P<a>](?P<a>x)(?<b>y)`,
		`\pL\p{Greek}\p{^Lu}`, `[[:alpha:]^*]`, `[$]+\^*`, `(?i)a*`, `(?i:a)*`, `(?<!\.dlq|\.retry)$`, `(?<=(ab|c{2}))d+`, `(?<=a(?=b+))`, `(a)\1`,
	} {
		if part := refusedPart(pattern); part != "" {
			t.Errorf("%s counts as refused for %s", pattern, part)
		}
	}
}
