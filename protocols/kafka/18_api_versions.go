package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/revision"
)

// ApiVersions (18): v0 to v4. v1 adds the throttle time, v3 is flexible and names the client's
// software (KIP-511), v4 lets features begin at version 0.

// features lists the Kafka features that clients check (KIP-584). Level 0 means disabled.
var features = []kmsg.ApiVersionsResponseSupportedFeature{
	{Name: "group.version", MaxVersion: 1}, {Name: "share.version", MaxVersion: 2}, {Name: "streams.version"}, {Name: "transaction.version", MaxVersion: 2},
}

func (s *Server) finalizedFeatures() (on []kmsg.ApiVersionsResponseFinalizedFeature) {
	served := map[string]bool{"group.version": true, "share.version": s.opts.Queues != nil, "transaction.version": s.opts.Transactions != nil}
	for _, f := range features {
		if f.Name == "share.version" && !s.opts.Store.AllHaveRevision(revision.ShareDeadLetters) {
			f.MaxVersion = 1 // level 2 has dead-letter topics (KIP-1191)
		}
		if served[f.Name] {
			on = append(on, kmsg.ApiVersionsResponseFinalizedFeature{Name: f.Name, MinVersionLevel: f.MaxVersion, MaxVersionLevel: f.MaxVersion})
		}
	}
	return on
}

func (c *call) apiVersions() {
	req := c.req.(*kmsg.ApiVersionsRequest)
	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	if c.version >= 3 && (!isSoftwareName(req.ClientSoftwareName) || !isSoftwareName(req.ClientSoftwareVersion)) {
		resp.ErrorCode = codeInvalidRequest // KIP-511
		c.respond(resp)
		return
	}
	c.conn.setSoftware(req.ClientSoftwareName, req.ClientSoftwareVersion)
	resp.ApiKeys, resp.FinalizedFeaturesEpoch = c.server.table.versions(), 1
	resp.FinalizedFeatures = c.server.finalizedFeatures()
	if c.version >= 4 { // older clients fail on level 0
		resp.SupportedFeatures = features
	}
	c.respond(resp)
}

// unsupportedVersion responds to an unsupported version in the format of v0, which every client can
// read. It lists only ApiVersions, so that the client asks again (KIP-511). v0 has no features, and
// a client that stayed with it would also never name its software.
func (c *call) unsupportedVersion() {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.ErrorCode = codeUnsupportedVersion
	resp.ApiKeys = slices.DeleteFunc(c.server.table.versions(), func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey != int16(kmsg.ApiVersions)
	})
	c.version = 0
	c.respond(resp)
}

// isSoftwareName reports whether s is a name or version of client software:
// [a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?
func isSoftwareName(s string) bool {
	isAlnum := func(b byte) bool { return '0' <= b && b <= '9' || 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' }
	for i := range len(s) {
		if !isAlnum(s[i]) && (i == 0 || i == len(s)-1 || s[i] != '-' && s[i] != '.') {
			return false
		}
	}
	return s != ""
}
