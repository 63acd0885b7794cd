// Package config defines the settings and their defaults, and loads them from a file, the
// environment and flags.
//
// Each key is a row of the table in table.go, with its field of Config, its allowed values and its
// help. Parsing, environment variables, checks, `polylog config`, example.yaml and
// docs/reference/configuration.md are all derived from that table, so they cannot disagree.
//
// Load returns a valid Config, or an error that names every wrong value, its source and what is
// allowed. An unknown key is an error that suggests the nearest known one. Load reads the output of
// Write back as the same configuration, except for its secrets.
//
// The package does not touch the network, the data directory or the clock. Package gateway gives
// the values their effect.
//
// Start reading at config.go (the schema), then load.go (the sources).
package config
