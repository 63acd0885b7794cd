package cluster

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// settingsEntry is the entry of Member.Serves in which a node announces Options.Settings, encoded
// as the query of a URL. See formatEntry for why it is not a field of Member.
const settingsEntry = "settings"

func encodeSettings(settings map[string]string) string {
	q := url.Values{}
	for key, value := range settings {
		q.Set(key, value)
	}
	return q.Encode()
}

// Setting returns one of the Options.Settings of a member, or "" if it has announced none.
func (m Member) Setting(key string) string {
	q, _ := url.ParseQuery(m.Serves[settingsEntry])
	return q.Get(key)
}

// agreeOn reports whether all members have announced the same value of a setting.
func agreeOn(key string, members []Member) bool {
	return !slices.ContainsFunc(members, func(m Member) bool { return m.Setting(key) != members[0].Setting(key) })
}

// differingSettings returns a warning for each setting in which the members differ. A difference is
// not an error, because a setting is changed one node at a time.
func differingSettings(members []Member) (warnings []string) {
	nodes := map[string]map[string][]string{} // node names by setting and value
	for _, m := range members {
		q, _ := url.ParseQuery(m.Serves[settingsEntry]) // an older node announces none
		for key := range q {
			if nodes[key] == nil {
				nodes[key] = map[string][]string{}
			}
			nodes[key][q.Get(key)] = append(nodes[key][q.Get(key)], m.Name)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(nodes)) {
		var values []string
		for _, value := range slices.Sorted(maps.Keys(nodes[key])) {
			values = append(values, value+" on "+strings.Join(nodes[key][value], ", "))
		}
		if len(values) > 1 {
			warnings = append(warnings, fmt.Sprintf("%s differs (%s), so its effect depends on which node "+
				"leads or is asked: set the same value on all nodes", key, strings.Join(values, "; ")))
		}
	}
	return warnings
}

// warningLife is how long a node shows the warning for a one-time event.
const warningLife = 15 * time.Minute

// Warnings returns the non-fatal problems that the operator should fix.
func (n *Node) Warnings() []string {
	s := n.situation(time.Now())
	return slices.Concat(s.hungWarnings(), s.diskWarnings(n.store.FreeSpace()), n.setupWarnings(s))
}

// SetupWarnings is like Warnings, but omits hung disks, full disks and damage.
func (n *Node) SetupWarnings() []string { return n.setupWarnings(n.situation(time.Now())) }

func (n *Node) setupWarnings(s situation) []string {
	warnings := slices.Concat(differingSettings(n.Members()), n.copiesWarnings(), s.linkWarnings(), s.bypassWarnings(), n.p.b.fieldWarnings)
	for _, node := range n.p.clock.wrong() {
		warnings = append(warnings, n.p.clockWarning(node))
	}
	if mismatch := n.p.Mismatch(); mismatch != "" {
		warnings = append(warnings, mismatch)
	} else if n.p.deadlocked.Load() {
		warnings = append(warnings, deadlockWarning)
	}
	if s.mayBeDeadlocked(n.writing(s.now)) {
		warnings = append(warnings, externalDeadlockWarning)
	}
	if s.now.Before(n.p.b.tornUntil) {
		warnings = append(warnings, tornWarning(n.o.Node))
	}
	entries, _ := os.ReadDir(n.o.Dir) // the log reports a directory that cannot be read
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), asideLog) {
			warnings = append(warnings, asideAdvice(filepath.Join(n.o.Dir, e.Name())))
		}
	}
	return warnings
}
