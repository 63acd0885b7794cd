package access

import (
	"slices"
	"strings"
)

// Subject returns the resource that decides on a right to a subject of the schema registry. The
// topic with the subject's name covers it, and the topic T covers T-key and T-value. Of these
// topics, it returns the first that denies the right, or else the first that allows it.
func (p *Principal) Subject(right Right, subject string) Resource {
	all := []Resource{TopicNamed(subject)}
	for _, suffix := range []string{"-key", "-value"} {
		if name, ok := strings.CutSuffix(subject, suffix); ok && name != "" {
			all = append(all, TopicNamed(name))
		}
	}
	i := slices.IndexFunc(all, func(r Resource) bool { return p.Denies(right, r) })
	if i < 0 {
		i = slices.IndexFunc(all, func(r Resource) bool { return p.May(right, r) })
	}
	if i < 0 {
		i = len(all) - 1
	}
	return all[i]
}
