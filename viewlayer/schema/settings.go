package schema

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
)

// Level says which earlier versions a new one must be compatible with, and in which direction.
type Level string

// The levels that compare with the newest version. With "_TRANSITIVE" they compare with all.
const (
	None     Level = "NONE"
	Backward Level = "BACKWARD" // the new schema reads what the old one wrote
	Forward  Level = "FORWARD"  // the old schema reads what the new one writes
	Full     Level = "FULL"
)

// Settings holds the configuration of a subject. The empty subject holds that of the registry.
type Settings struct {
	Level Level `json:"level,omitempty"`
	// Normalize is stored for the clients that set it. Schemas are always compared in a normal form.
	Normalize *bool `json:"normalize,omitempty"`
}

// Settings returns the settings that are stored for a subject.
func (v Vhost) Settings(subject string) (s Settings, exists bool) {
	value, exists := v.r.Store.Get(v.settingsKey(subject))
	return s, exists && json.Unmarshal(value, &s) == nil
}

// Level returns the level in force for a subject.
func (v Vhost) Level(subject string) Level {
	for _, from := range []string{subject, ""} {
		if s, _ := v.Settings(from); s.Level != "" {
			return s.Level
		}
	}
	return Backward
}

func (s Settings) check() error {
	level := Level(strings.ToUpper(string(s.Level)))
	direction := Level(strings.TrimSuffix(string(level), "_TRANSITIVE"))
	if level != None && !slices.Contains([]Level{Backward, Forward, Full}, direction) && (level != "" || s.Normalize == nil) {
		return Refuse(InvalidLevel, "the level must be NONE, BACKWARD, FORWARD or FULL; the last three may end with _TRANSITIVE")
	}
	return nil
}

// CheckSettings returns the error of Configure and SetMode for invalid arguments. s may be nil.
func CheckSettings(subject string, s *Settings, mode Mode) error {
	if !slices.Contains([]Mode{"", ReadWrite, ReadOnly, ReadOnlyOverride, Import}, mode) {
		return Refuse(InvalidMode, "the mode must be READWRITE, READONLY, READONLY_OVERRIDE or IMPORT")
	}
	if err := CheckSubject(subject); subject != "" && err != nil {
		return err
	}
	if s != nil {
		return s.check()
	}
	return nil
}

// Configure updates a subject's settings with the fields that are set in s.
func (v Vhost) Configure(ctx context.Context, subject string, s Settings) error {
	s.Level = Level(strings.ToUpper(string(s.Level)))
	if err := s.check(); err != nil {
		return err
	}
	return v.changeSettings(ctx, subject, func(c *change) error {
		now, _ := c.Settings(subject)
		if s.Level != "" {
			now.Level = s.Level
		}
		if s.Normalize != nil {
			now.Normalize = s.Normalize
		}
		value, err := json.Marshal(now)
		c.put(c.settingsKey(subject), value)
		return err
	})
}

// Unconfigure removes the settings of a subject.
func (v Vhost) Unconfigure(ctx context.Context, subject string) error {
	return v.changeSettings(ctx, subject, func(c *change) error {
		c.remove(c.settingsKey(subject))
		return nil
	})
}

func (v Vhost) changeSettings(ctx context.Context, subject string, plan func(*change) error) error {
	if err := CheckSubject(subject); subject != "" && err != nil {
		return err
	}
	return v.change(ctx, func(c *change) error {
		if mode := c.Mode(subject); mode != ReadWrite && mode != Import {
			return readOnly(subject)
		}
		return plan(c)
	})
}

// Mode says which changes a subject accepts.
type Mode string

// The modes.
const (
	ReadWrite Mode = "READWRITE"
	ReadOnly  Mode = "READONLY"
	// ReadOnlyOverride is a registry-wide mode that also applies to subjects with their own mode.
	ReadOnlyOverride Mode = "READONLY_OVERRIDE"
	// Import accepts schemas with given IDs.
	Import Mode = "IMPORT"
)

// OwnMode returns the mode that is stored for a subject, or "".
func (v Vhost) OwnMode(subject string) Mode {
	value, _ := v.r.Store.Get(v.modeKey(subject))
	return Mode(value)
}

// Mode returns the mode in force for a subject.
func (v Vhost) Mode(subject string) Mode {
	switch own, all := v.OwnMode(subject), v.OwnMode(""); {
	case own != "" && all != ReadOnlyOverride:
		return own
	case all != "":
		return all
	}
	return ReadWrite
}

// SetMode sets the mode of a subject, or removes it if the mode is "". Without force, Import is
// refused if versions exist.
func (v Vhost) SetMode(ctx context.Context, subject string, mode Mode, force bool) error {
	if err := CheckSettings(subject, nil, mode); err != nil {
		return err
	}
	prefix := ""
	if subject != "" {
		prefix = subject + "\x00"
	}
	return v.change(ctx, func(c *change) error {
		switch {
		case mode == "":
			c.remove(c.modeKey(subject))
		case mode == Import && !force && c.Mode(subject) != Import && len(c.All(prefix, false)) > 0:
			return Refuse(NotPermitted, "switching to IMPORT mode requires force=true when schemas already exist")
		default:
			c.put(c.modeKey(subject), []byte(mode))
		}
		return nil
	})
}

// Configured returns the subjects that have their own settings or mode, in order. The empty subject
// stands for the registry.
func (v Vhost) Configured() (subjects []string) {
	for _, prefix := range []string{v.settingsKey(""), v.modeKey("")} {
		v.r.Store.Scan(prefix, func(key string, _ []byte) bool {
			subjects = append(subjects, key[len(prefix):])
			return true
		})
	}
	slices.Sort(subjects)
	return slices.Compact(subjects)
}
