package topic

import (
	"context"
	"maps"
	"slices"
)

// Terraform and topic operators remove each setting that Kafka reports as the topic's own and that
// their files lack. Settings that such a tool cannot know are therefore reported as inherited:
//
//   - the values of policies;
//   - the defaults of the broker that the topic was imported from;
//   - Polylog's own settings, and those of queues, streams and routed topics (which includes all
//     paired ones), unless a Kafka client has set them.
//
// The last rule needs no note, so it covers existing topics and every other way to set a setting.
// When it stops applying, as when a topic is unpaired, a note keeps the settings inherited.

// source is the note on one setting. The effective value is always in OwnConfig.
type source struct {
	// Explicit means that a Kafka client has set the value, or that it overrides an imported default.
	Explicit bool `json:"explicit,omitempty"`
	// Inherited means that the value is still reported as inherited, although no rule requires it now.
	Inherited bool `json:"inherited,omitempty"`
	// Fallback is the inherited value, which every Reset restores. It may be nil.
	Fallback *string `json:"fallback,omitempty"`
	// Imported means that Fallback is a default of the broker that the topic was imported from.
	Imported bool `json:"imported,omitempty"`
}

// retentionSettings decide which records a topic keeps. On an imported topic they count as
// inherited unless a note says otherwise, because imports before revision 9 left no notes.
var retentionSettings = []string{
	ConfigRetentionMillis, ConfigRetentionBytes, ConfigCleanupPolicy, ConfigDeleteRetention, ConfigMinCompactionLag,
}

// IsExplicit reports whether Kafka clients see a setting as the topic's own. The other settings in
// Config are inherited.
func (t *Topic) IsExplicit(name string) bool {
	if value, set := t.OwnConfig()[name]; !set || value != t.Config[name] {
		return false
	}
	if s, noted := t.notes.Sources[name]; noted {
		return s.Explicit
	}
	return !t.inheritsByRule(name)
}

func (t *Topic) inheritsByRule(name string) bool {
	mayBeImported := t.hasSource && slices.Contains(retentionSettings, name)
	return t.IsDeclared() || t.IsRouted() || IsOwnSetting(name) || mayBeImported
}

// keepInherited keeps inherited settings inherited when a change sets other settings.
func (t *Topic) keepInherited(before *Topic, changes []Change) {
	for name := range t.OwnConfig() {
		_, noted := t.notes.Sources[name]
		if !noted && before.inheritsByRule(name) && !t.inheritsByRule(name) && !namesSetting(changes, name) {
			t.notes.Sources[name] = source{Inherited: true}
		}
	}
}

// Inherited returns the value that a setting has without its explicit value. ok is false if the
// broker's default applies then.
func (t *Topic) Inherited(name string) (value string, ok bool) {
	config := t.Config
	if t.IsExplicit(name) {
		own := map[string]string{}
		t.reset(own, name)
		config = t.imposed.over(own)
	}
	value, ok = config[name]
	return value, ok
}

// reset applies a Reset to a copy of the topic's own settings.
func (t *Topic) reset(config map[string]string, name string) {
	if s := t.notes.Sources[name]; s.Fallback != nil {
		config[name] = *s.Fallback
	} else if t.IsDeclared() && !t.IsQueue() && (name == ConfigRetentionMillis || name == ConfigRetentionBytes) {
		config[name] = "-1" // a stream without a limit keeps everything, whatever the broker's default
	} else {
		delete(config, name)
	}
}

// AlterByKafka is Alter for a Kafka client. The settings that it sets become explicit. The
// omitted ones keep their values but become inherited, so that the client finds no difference.
func (c *Catalog) AlterByKafka(ctx context.Context, t *Topic, changes []Change, omitted ...string) error {
	return c.alter(ctx, t, changes, true, omitted)
}

// notesAfter returns the topic's notes after changes that result in the settings config.
func (t *Topic) notesAfter(changes []Change, config map[string]string, byKafka bool, omitted []string) notes {
	n := t.notes.clone()
	for _, name := range omitted {
		s := n.Sources[name]
		s.Explicit = false
		n.Sources[name] = s
	}
	for _, c := range changes {
		s := t.notes.Sources[c.Name]
		before, wasSet := t.OwnConfig()[c.Name]
		after, isSet := config[c.Name]
		switch {
		case !isSet:
			s = source{}
		case s.Imported:
			s.Explicit = c.Op != Reset && (s.Explicit || byKafka || s.Fallback == nil || after != *s.Fallback)
		case c.Op == Reset && (t.IsDeclared() || !IsOwnSetting(c.Name)):
			s.Explicit = false // Fallback stays, or a repeated request would shorten the retention
		case c.Op == Reset, !byKafka && wasSet && after != before:
			s = source{}
		case byKafka && !s.Explicit:
			s.Explicit, s.Inherited = true, false
			// A client that repeats a value set by a command takes ownership of the setting. A queue's value
			// may come from an argument that its application still declares.
			if wasSet && (t.IsDeclared() || !t.IsExplicit(c.Name) && after != before) {
				s.Fallback = &before
			}
		}
		n.Sources[c.Name] = s
	}
	maps.DeleteFunc(n.Sources, func(_ string, s source) bool { return s == source{} })
	return n
}

// NoteImport records how the source broker describes a topic, durably: its replication factor, the
// settings that it sets explicitly, and the defaults that it inherits. It changes no value, so the
// import calls Alter afterwards.
func (c *Catalog) NoteImport(ctx context.Context, t *Topic, factor int, explicit []string, defaults map[string]string) error {
	return c.changeNotes(ctx, t, func(n *notes) {
		n.Factor, n.Assignment = factor, 0
		maps.DeleteFunc(n.Sources, func(_ string, s source) bool { return s.Imported })
		for _, name := range explicit {
			n.Sources[name] = source{Explicit: true}
		}
		for name, value := range defaults {
			n.Sources[name] = source{Explicit: slices.Contains(explicit, name), Fallback: &value, Imported: true}
		}
	})
}
