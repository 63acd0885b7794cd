package printable

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestOnlyControlsAreEscaped(t *testing.T) {
	for text, want := range map[string]string{
		"größe 👩\u200d🔬 שלום \ufffd": "größe 👩\u200d🔬 שלום \ufffd",
		"a\n\tb\r":                   `a\u000a\u0009b\u000d`,
		"\x1b[2J\x7f\u009b2J\u0085":  `\u001b[2J\u007f\u009b2J\u0085`,
		"\u202eab\u2066\u2028\u061c": `\u202eab\u2066\u2028\u061c`,
		"\x9b2J\xe2\x80":             `\x9b2J\xe2\x80`,
	} {
		if got := Line(text); got != want {
			t.Errorf("Line(%q) is %q, want %q", text, got, want)
		}
	}
}

func TestJSONKeepsItsMeaningWhereverWritesSplitIt(t *testing.T) {
	const text = "é\u009b👩\u202e\n\x7f"
	document, _ := json.MarshalIndent([]string{text}, "", "\t")
	for at := range document {
		var out strings.Builder
		w := NewWriter(&out)
		w.Write(document[:at])
		w.Write(document[at:])
		var got []string
		err := json.Unmarshal([]byte(out.String()), &got)
		if err != nil || got[0] != text || strings.ContainsAny(out.String(), "\u009b\u202e\x7f") {
			t.Fatalf("split at %d: %q, %v", at, out.String(), err)
		}
	}
}

func TestURLsLoseTheirSecrets(t *testing.T) {
	for url, want := range map[string]string{
		"nats://host:4222":          "nats://host:4222",
		"nats://app:p@s:s/w@host:1": "nats://app:(not shown)@host:1",
		"tls://token@host":          "tls://(not shown)@host",
		"app:secret@host":           "app:(not shown)@host",
	} {
		if got := URL(url); got != want {
			t.Errorf("URL(%q) is %q, want %q", url, got, want)
		}
	}
}
