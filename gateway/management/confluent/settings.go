package confluent

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/schema"
)

// In these routes a path without a subject stands for the whole registry.

func showSettings(c *call) (any, error) {
	subject := c.path["subject"]
	s, exists := c.registry.Settings(subject)
	if !exists && subject != "" && !c.flag("defaultToGlobal") {
		return nil, schema.Refuse(schema.NoSettings, "'%s' has no subject-level compatibility setting", subject)
	}
	return struct {
		Level     schema.Level `json:"compatibilityLevel"`
		Normalize *bool        `json:"normalize,omitempty"`
	}{c.registry.Level(subject), s.Normalize}, nil
}

// UnservedSettings lists the unsupported settings that would change results. They are rejected
// rather than ignored.
var UnservedSettings = []string{"alias", "compatibilityGroup", "defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet"}

func configure(c *call) (any, error) {
	var all map[string]json.RawMessage
	var wanted struct {
		Level     schema.Level `json:"compatibility,omitempty"`
		Normalize *bool        `json:"normalize,omitempty"`
	}
	if err := cmp.Or(c.decode(&wanted), c.decode(&all)); err != nil {
		return nil, err
	}
	for _, name := range UnservedSettings {
		if value := string(all[name]); value != "" && value != "null" && value != `""` {
			return nil, schema.Refuse(schema.NotPermitted, "the setting %s is not supported", name)
		}
	}
	err := c.registry.Configure(c.ctx, c.path["subject"], schema.Settings(wanted))
	if err == nil {
		c.logChange("changed the settings of the subject", c.path["subject"])
	}
	return wanted, err
}

func unconfigure(c *call) (any, error) {
	subject := c.path["subject"]
	if _, exists := c.registry.Settings(subject); !exists && subject != "" {
		return nil, schema.Refuse(schema.NoSubject, "'%s' has no subject-level compatibility setting", subject)
	}
	before, err := showSettings(c)
	if err != nil {
		return nil, err
	}
	if err = c.registry.Unconfigure(c.ctx, subject); err == nil {
		c.logChange("removed the settings of the subject", subject)
	}
	return before, err
}

type mode struct {
	Mode schema.Mode `json:"mode"`
}

func showMode(c *call) (any, error) {
	subject := c.path["subject"]
	if subject != "" && c.registry.OwnMode(subject) == "" && !c.flag("defaultToGlobal") {
		return nil, schema.Refuse(schema.NoMode, "'%s' has no subject-level mode", subject)
	}
	return mode{c.registry.Mode(subject)}, nil
}

func setMode(c *call) (any, error) {
	var wanted mode
	if err := c.decode(&wanted); err != nil {
		return nil, err
	}
	if wanted.Mode = schema.Mode(strings.ToUpper(string(wanted.Mode))); wanted.Mode == "" {
		return nil, schema.Refuse(schema.InvalidMode, "the request body must specify a mode")
	}
	err := c.registry.SetMode(c.ctx, c.path["subject"], wanted.Mode, c.flag("force"))
	if err == nil {
		c.logChange("set the mode "+string(wanted.Mode)+" on the subject", c.path["subject"])
	}
	return wanted, err
}

func deleteMode(c *call) (any, error) {
	subject := c.path["subject"]
	before := c.registry.OwnMode(subject)
	if before == "" && subject != "" {
		return nil, schema.Refuse(schema.NoSubject, "'%s' has no subject-level mode", subject)
	}
	err := c.registry.SetMode(c.ctx, subject, "", false)
	if err == nil {
		c.logChange("removed the mode of the subject", subject)
	}
	return mode{cmp.Or(before, schema.ReadWrite)}, err
}
