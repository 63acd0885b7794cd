package tidy

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/fstest"
)

// The manual stays short enough to read. Words are counted as wc -w counts them.
const (
	readmeWordsMax = 800
	guideWordsMax  = 2_000
	guidesWordsMax = 45_000
	manualWordsMax = 148_000
)

// longPages reports each word limit that the README or the manual exceeds. A guide is any page
// outside the reference, the internals and the releases.
func longPages(s *source) (found []string) {
	limit := func(what string, words, most int) {
		if words > most {
			found = append(found, fmt.Sprintf("%s: %d words, at most %d are allowed", what, words, most))
		}
	}
	guides, manual := 0, 0
	for _, page := range s.texts {
		words := len(strings.Fields(string(page.text)))
		if page.name == "README.md" {
			limit(page.name, words, readmeWordsMax)
		}
		if path.Ext(page.name) != ".md" || !below(page.name, "docs") {
			continue
		}
		manual += words
		if belowAny(page.name, []string{"docs/reference", "docs/internals", "docs/releases"}) {
			continue
		}
		guides += words
		if page.name != "docs/troubleshooting.md" { // it has a runbook for each alert
			limit(page.name, words, guideWordsMax)
		}
	}
	limit("all guides", guides, guidesWordsMax)
	limit("the manual", manual, manualWordsMax)
	return found
}

func TestTheManualStaysShort(t *testing.T) { checkTree(t, longPages) }

func TestLongPagesAreFound(t *testing.T) {
	page := func(words int) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte(strings.Repeat("word ", words))}
	}
	s, err := readSource(fstest.MapFS{
		"README.md":               page(readmeWordsMax + 1),
		"docs/start/long.md":      page(guideWordsMax + 1),
		"docs/start/fits.md":      page(guideWordsMax),
		"docs/troubleshooting.md": page(guidesWordsMax),
		"docs/reference/a.md":     page(manualWordsMax - guidesWordsMax),
	})
	must(t, err)
	if found := longPages(s); len(found) != 4 {
		t.Errorf("want the README, one guide and both totals, got %q", found)
	}
}
