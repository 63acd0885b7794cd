package mosquitto

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/auth/mosquitto"
	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// readBridges reads the configuration and the files that it includes, in Mosquitto's order.
func (m *Mosquitto) readBridges() (all []*mosquitto.Bridge, err error) {
	var bs mosquitto.Bridges
	if err := bs.Read(m.Config); err != nil {
		return nil, fmt.Errorf("the configuration: %w", err)
	}
	for _, folder := range slices.Clone(bs.Folders) { // an included file cannot include other files
		entries, err := os.ReadDir(folder)
		if err != nil {
			m.Leave("the connections in "+folder, fmt.Errorf("%w; import each of its files with -config", err))
		}
		for _, e := range entries {
			if e.IsDir() || filepath.Ext(e.Name()) != ".conf" {
				continue
			}
			text, err := os.ReadFile(filepath.Join(folder, e.Name()))
			if err == nil {
				err = bs.Read(text)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", filepath.Join(folder, e.Name()), err)
			}
		}
	}
	if err := bs.Finish(); err != nil {
		return nil, fmt.Errorf("the configuration: %w", err)
	}
	return bs.All, nil
}

// sendBridges stores the bridges in the paused state. Mosquitto still runs them, perhaps with the
// same client ids.
func (m *Mosquitto) sendBridges(ctx context.Context, all []*mosquitto.Bridge) (imported int64, err error) {
	var parameters []map[string]any
	var remotes []string
	for _, b := range all {
		value, _ := json.Marshal(b.Value) // the value has only strings, numbers and booleans
		p := policy.Parameter{Vhost: m.Vhost, Component: links.Bridge, Name: b.Name, Value: value}
		_, err = links.Check(p)
		if b.Blocker != "" {
			err = errors.New(b.Blocker)
		}
		if err != nil {
			m.Leave(fmt.Sprintf("connection '%s'", b.Name), err)
			continue
		}
		if links.HasOverlappingTopics(p) {
			b.Warnings = append(b.Warnings, "its topic lines overlap; a message that matches several is sent once, with their highest QoS")
		}
		for _, warning := range b.Warnings {
			m.WarnOnce("connection '%s': %s", b.Name, warning)
		}
		parameters = append(parameters, map[string]any{"vhost": m.Vhost, "component": links.Bridge, "name": b.Name, "value": b.Value})
		remotes = append(remotes, b.Remotes()...)
	}
	if len(parameters) == 0 {
		return 0, nil
	}
	body, _ := json.Marshal(map[string]any{"parameters": parameters}) // encoding cannot fail
	text, err := m.Call(ctx, http.MethodPost, fmt.Sprintf("/api/definitions?links=paused&dry_run=%t", m.DryRun), body)
	var answer importapi.Loaded
	if err == nil && len(text) > 0 {
		err = json.Unmarshal(text, &answer)
	}
	if err != nil {
		return 0, err
	}
	m.WarnAll(answer.Warnings)
	slices.Sort(remotes)
	m.WarnOnce("new and changed bridges are paused; give each node the setting remotes: [%s], stop Mosquitto's bridges, and run 'polylog link resume' for each",
		strings.Join(slices.Compact(remotes), ", "))
	if m.DryRun {
		return 0, nil
	}
	return int64(len(parameters)), nil
}
