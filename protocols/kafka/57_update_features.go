package kafka

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// UpdateFeatures (57): v0 to v2 (KIP-584). v1 can validate only, v2 has one result for all
// features.

// updateFeatures accepts the current feature levels. A feature is at its highest level as soon as
// all nodes serve it, so there is nothing to raise, and it cannot be lowered.
func (c *call) updateFeatures() {
	req := c.req.(*kmsg.UpdateFeaturesRequest)
	for _, u := range req.FeatureUpdates {
		if err := c.server.checkLevel(u.Feature, u.MaxVersionLevel); err != nil {
			c.respondWith(refusal{codeInvalidUpdateVersion, err.Error()})
			return
		}
	}
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	for _, u := range req.FeatureUpdates {
		resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{Feature: u.Feature})
	}
	c.respond(resp)
}

// checkLevel returns an error unless a feature is at that level.
func (s *Server) checkLevel(name string, level int16) error {
	if !slices.ContainsFunc(features, func(f kmsg.ApiVersionsResponseSupportedFeature) bool { return f.Name == name }) {
		return fmt.Errorf("there is no feature %.100q", name)
	}
	var current int16
	for _, f := range s.finalizedFeatures() {
		if f.Name == name {
			current = f.MaxVersionLevel
		}
	}
	// Level 2 of share.version only adds settings, so it also satisfies a request for level 1.
	if level != current && (name != "share.version" || level != 1 || current != 2) {
		return fmt.Errorf("%s is at level %d, the highest that all nodes support, and cannot be changed", name, current)
	}
	return nil
}
