package tidy

import (
	"cmp"
	"flag"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

// releasedLinks names the last release in its first line. The other lines are the pages and anchors
// that releases have had, to which users, released brokers and alert rules link.
const releasedLinks = "testdata/released-links.txt"

var update = flag.Bool("update", false, "add the manual's pages and anchors to "+releasedLinks)

var (
	pageHeading = regexp.MustCompile(`(?m)^#+ (.*)`)
	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	notInAnchor = regexp.MustCompile(`[^\w -]`)
	// explicitAnchor keeps the links to a renamed heading working.
	explicitAnchor = regexp.MustCompile(`(?m)^<a id="([\w-]+)"></a>$`)
)

// linkTargets returns each page, and each of its headings and explicit anchors as "page#anchor".
func linkTargets(s *source) map[string]bool {
	targets := map[string]bool{}
	for _, page := range s.texts {
		if path.Ext(page.name) != ".md" {
			continue
		}
		targets[page.name] = true
		text := codeBlock.ReplaceAllString(string(page.text), "")
		for _, m := range pageHeading.FindAllStringSubmatch(text, -1) {
			words := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
			first := page.name + "#" + strings.ReplaceAll(words, " ", "-")
			target := first
			for n := 1; targets[target]; n++ { // GitHub numbers a repeated heading
				target = first + "-" + strconv.Itoa(n)
			}
			targets[target] = true
		}
		for _, m := range explicitAnchor.FindAllStringSubmatch(text, -1) {
			targets[page.name+"#"+m[1]] = true
		}
	}
	return targets
}

func TestLinksLeadToHeadings(t *testing.T) {
	checkTree(t, func(s *source) (found []string) {
		targets := linkTargets(s)
		for _, page := range s.texts {
			if !targets[page.name] {
				continue
			}
			for _, m := range markdownLink.FindAllStringSubmatch(string(page.text), -1) {
				file, anchor, _ := strings.Cut(m[1], "#")
				file = path.Join(path.Dir(page.name), cmp.Or(file, path.Base(page.name)))
				if anchor != "" && targets[file] && !targets[file+"#"+anchor] {
					found = append(found, page.name+" links to "+m[1]+", which is no heading")
				}
			}
		}
		return found
	})
}

func TestReleasedLinksKeepWorking(t *testing.T) {
	s, err := project()
	must(t, err)
	targets := linkTargets(s)
	list := readWords(t, releasedLinks)
	for _, link := range list[1:] {
		if !targets[link] {
			t.Errorf("the released link %s is broken: keep the page, or add an explicit anchor", link)
		}
	}
	release := readWords(t, "../../scripts/release.txt")[0]
	switch {
	case *update && !t.Failed():
		list = []string{release}
		for _, link := range slices.Sorted(maps.Keys(targets)) {
			if strings.HasPrefix(link, "docs/") || strings.HasPrefix(link, "README.md") {
				list = append(list, link)
			}
		}
		must(t, os.WriteFile(releasedLinks, []byte(strings.Join(list, "\n")+"\n"), 0o644))
	case list[0] != release:
		t.Errorf("%s lacks the links of release %s: run this test with -update", releasedLinks, release)
	}
}

func readWords(t *testing.T, name string) []string {
	text, err := os.ReadFile(name)
	must(t, err)
	return strings.Fields(string(text))
}

func TestARenamedHeadingKeepsItsAnchor(t *testing.T) {
	page := "<a id=\"old\"></a>\n\n## New title\n\nWrite `<a id=\"quoted\"></a>` above it.\n" +
		"```sh\n# comment\n```\n\n## New title\n"
	s, err := readSource(fstest.MapFS{"a.md": {Data: []byte(page)}})
	must(t, err)
	want := map[string]bool{"a.md": true, "a.md#old": true, "a.md#new-title": true, "a.md#new-title-1": true}
	if got := linkTargets(s); !maps.Equal(got, want) {
		t.Errorf("the targets are %v, want %v", got, want)
	}
}
