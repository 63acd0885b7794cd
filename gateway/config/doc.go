// Package config defines the settings and their defaults, and loads them from a file, the
// environment and flags.
//
// table.go has one row per setting, with its Config field, allowed values and help text. Parsing,
// environment variables, validation, `polylog config`, example.yaml and
// docs/reference/configuration.md are all derived from that table, so they cannot disagree.
//
// Load returns a valid Config, or an error that lists every invalid value with its source and the
// allowed values. For an unknown key, the error suggests the closest match. A configuration
// round-trips through Write and Load, except for secrets.
//
// The package does not touch the network, the data directory or the clock. Package server applies
// the settings.
//
// Start reading at config.go (the schema), then load.go (the sources).
package config
