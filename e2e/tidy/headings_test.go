package tidy

import (
	"cmp"
	"maps"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	pageHeading = regexp.MustCompile(`(?m)^#+ (.*)`)
	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	notInAnchor = regexp.MustCompile(`[^\w -]`)
	// mention is a page that code, a script or a package names. A problem names it without the folder.
	mention = regexp.MustCompile(`(?:\bdocs/|Manual: +")([\w/.-]+?\.md(?:#[\w-]+)?)`)
)

// linkTargets returns each page, and each of its headings as "page#anchor".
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

// Released alert rules link to docs/troubleshooting.md, and gateway/metrics checks those anchors.
func TestMentionsOfTheManualLeadToHeadings(t *testing.T) {
	checkTree(t, func(s *source) (found []string) {
		targets := linkTargets(s)
		for _, file := range s.texts {
			for _, m := range mention.FindAllStringSubmatch(string(file.text), -1) {
				if !targets["docs/"+m[1]] && !strings.HasPrefix(file.name, "e2e/tidy/") {
					found = append(found, file.name+" names docs/"+m[1]+", which is no page or heading")
				}
			}
		}
		return found
	})
}

func TestRepeatedHeadingsAreNumbered(t *testing.T) {
	s, err := readSource(fstest.MapFS{"a.md": {Data: []byte("## New title\n```sh\n# comment\n```\n\n## New title\n")}})
	must(t, err)
	want := map[string]bool{"a.md": true, "a.md#new-title": true, "a.md#new-title-1": true}
	if got := linkTargets(s); !maps.Equal(got, want) {
		t.Errorf("the targets are %v, want %v", got, want)
	}
}
