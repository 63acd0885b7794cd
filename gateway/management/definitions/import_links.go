package definitions

import (
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// pausedLinksSection names the parameters whose links must not start. RabbitMQ ignores it.
const pausedLinksSection = "polylog_paused_links"

func exportPausedLinks(c *api.Call, vhost string, sections map[string][]object) {
	for _, p := range c.Policies().Parameters(vhost) {
		if links.IsPaused(c.Broker, p) {
			sections[pausedLinksSection] = append(sections[pausedLinksSection], object{"vhost": vhost, "component": p.Component, "name": p.Name})
		}
	}
}

func (im *importing) readPausedLink(f *api.Fields) (func() error, error) {
	im.pausedLinks[[3]string{im.vhostOf(f), f.Required("component"), f.Required("name")}] = true
	return nil, f.Err
}

// readLink records a link parameter for startLinks. A link that cannot run does not fail the file,
// because the file may be imported at every start.
func (im *importing) readLink(p policy.Parameter) {
	warn := func(text string) { im.warn("the %s %.255q of vhost %.255q %s", p.Component, p.Name, p.Vhost, text) }
	warnings, err := links.Check(p)
	if isStored, wasStarted := links.IsStored(im.Broker, p); err != nil {
		warn("does NOT run here: " + err.Error())
	} else if isStored && !wasStarted && p.Component != links.UpstreamSet {
		warn("does NOT run, because it was stored without being started; 'polylog link resume' starts it")
	}
	for _, text := range warnings {
		warn("differs here: " + text)
	}
	im.links = append(im.links, p)
}

// startLinks runs last, because a link would declare a missing queue without the file's arguments.
// A stored link that equals the file's is not touched, so no restart or upgrade starts it.
func (im *importing) startLinks() (err error) {
	for _, p := range im.links {
		if isStored, _ := links.IsStored(im.Broker, p); isStored {
			continue
		}
		isPaused := im.pausedLinks[[3]string{p.Vhost, p.Component, p.Name}]
		if _, err = links.Put(im.Call, p, isPaused || im.Query.Get("links") == "paused"); err == nil && isPaused {
			err = links.SetPaused(im.Call, p, true) // or the end of a migration would advise resuming it
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// warnOfUpstreams warns about federation policies that have no upstream in the file.
func (im *importing) warnOfUpstreams(vhost string) {
	if slices.ContainsFunc(im.links, func(p policy.Parameter) bool { return p.Vhost == vhost && p.Component == links.Upstream }) {
		return
	}
	for _, p := range im.inFile[vhost] {
		if warning := links.WarnOfPolicy(im.Broker, p); warning != "" {
			im.warn("%.255q of vhost %.255q: %s", p.Name, vhost, warning)
		}
	}
}
