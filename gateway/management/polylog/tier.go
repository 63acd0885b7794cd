package polylog

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// tierRoutes serve `polylog tier`. A job runs on the node that received the request.
func tierRoutes(with binder) []api.Route {
	return []api.Route{
		{Method: get, Path: "polylog/tier", Tag: access.TagMonitoring, Serve: with(onTier(plain((*call).tierStatus)))},
		{Method: post, Path: "polylog/tier/adopt", Tag: admin, Serve: with(strict(adopt)), Long: true},
		{Method: post, Path: "polylog/tier/retire", Tag: admin, Serve: with(onTier(plain((*call).retire))), Long: true},
		{Method: post, Path: "polylog/tier/give-up", Tag: admin, Serve: with(onTier(giveUp)), Long: true, DryRun: true},
		{Method: post, Path: "polylog/tier/check", Tag: admin, Serve: with(onTier(plain(beginJob(tiering.Check))))},
		{Method: post, Path: "polylog/tier/snapshot", Tag: admin, Serve: with(onTier(plain(beginJob(tiering.Snapshot))))},
		{Method: get, Path: "polylog/tier/job", Tag: admin, Serve: with(onTier(plain((*call).showJob))), Local: true},
		{Method: del, Path: "polylog/tier/job", Tag: admin, Serve: with(onTier(cancelJob)), Local: true},
	}
}

// onTier returns an action that rejects unknown parameters, and fails if the node has no bucket.
func onTier(read func(*httpcall.Parameters) action) action {
	return strict(func(p *httpcall.Parameters) action {
		act := read(p)
		return func(c *call) (any, error) {
			if c.Stats.Tier == nil {
				return nil, httpcall.Refuse(http.StatusConflict, "tiered storage is off, because this node's tier.url is not set")
			}
			return act(c)
		}
	})
}

func (c *call) tierStatus() (any, error) {
	s := c.Stats.Tier.Status(c.Ctx)
	var waiting int64
	reports := c.Ask(stats.Question{})
	for _, r := range reports {
		if r.Err != nil {
			continue
		}
		waiting += r.Node.TierWaiting
		if r.Node.Leads {
			s.WaitingBytes = &waiting
		}
		withNode := func(problem string) string {
			if problem == "" || len(reports) == 1 {
				return problem
			}
			return problem + " (on node " + r.Name + ")"
		}
		s.UploadProblem = cmp.Or(s.UploadProblem, withNode(r.Node.TierProblem))
		s.DirectProblem = cmp.Or(s.DirectProblem, withNode(r.Node.DirectProblem))
	}
	return s, nil
}

func adopt(p *httpcall.Parameters) action {
	how := tier.CheckAll
	if p.Choice("replace", "true", "false") == "true" {
		how = tier.ReplaceOwner
	}
	if p.Choice("force", "true", "false") == "true" {
		how = tier.Force
	}
	return func(c *call) (any, error) {
		if c.Stats.Tier == nil {
			return api.NoContent, tier.AdoptWithoutBucket(c.Ctx, c.Store)
		}
		if how == tier.CheckAll && c.Stats.Tier.IsSwitchedOver(c.Ctx) {
			return nil, httpcall.Refuse(http.StatusConflict, "cannot cancel the switchover, because another broker has already adopted the bucket; "+
				"fail back with a standby, or stop that broker and use -replace to continue without its data")
		}
		err := c.Stats.Tier.Owner.Adopt(c.Ctx, how)
		if errtype.Is[*tier.IncompleteError](err) {
			return nil, httpcall.Refuse(http.StatusConflict, "%v; check tier.url, or adopt it anyway with -force", err)
		} else if errors.Is(err, tier.ErrOwnerRuns) {
			return nil, httpcall.Refuse(http.StatusConflict, "%v; a rehearsal must not adopt the bucket. To replace that broker and discard its newer data, make sure that it is stopped, and use -replace", err)
		}
		if err == nil {
			err = tiering.EndRetirement(c.Ctx, c.Store)
		}
		if warning := c.Stats.Tier.Owner.Status().Spared; err == nil && warning != "" {
			c.Log.Warnf("%s", warning)
			return tiering.Adopted{Warning: warning}, nil
		}
		return api.NoContent, err
	}
}

// retirePoll is the pause between two checks whether all nodes have stopped serving.
const retirePoll = 250 * time.Millisecond

// retire returns when no node can confirm a message any more. A node that is not live has been
// fenced, and finds the cluster retired when it rejoins.
func (c *call) retire() (any, error) {
	if c.Stats.Cluster.Others == nil {
		return nil, httpcall.Refuse(http.StatusConflict, "only a cluster can be retired; a single node uploads its final snapshot when you stop it")
	}
	if err := c.Stats.Tier.Retire(c.Ctx); errors.Is(err, tier.ErrNotOwner) {
		return nil, httpcall.Refuse(http.StatusConflict, "%v", err)
	} else if err != nil {
		return nil, err
	}
	for {
		serving := c.Stats.Cluster.Others()
		serving[c.Stats.Cluster.Node] = true
		for _, r := range c.Ask(stats.Question{}) {
			serving[r.Name] = serving[r.Name] && (r.Err != nil || !r.Node.IsRetired)
		}
		maps.DeleteFunc(serving, func(_ string, is bool) bool { return !is })
		if len(serving) == 0 {
			return api.NoContent, nil
		}
		select {
		case <-time.After(retirePoll):
		case <-c.Ctx.Done():
			return nil, httpcall.Refuse(http.StatusServiceUnavailable, "the nodes %q may still serve clients; stop them, and try again", slices.Sorted(maps.Keys(serving)))
		}
	}
}

func giveUp(p *httpcall.Parameters) action {
	object, dryRun := p.Required("object"), p.IsDryRun()
	return func(c *call) (any, error) {
		answer, err := c.Stats.Tier.GiveUp(c.Ctx, object, dryRun)
		switch {
		case errors.Is(err, tier.ErrUnknownObject):
			return nil, httpcall.Refuse(http.StatusNotFound, "%v; 'polylog tier check' lists the lost objects", err)
		case errors.Is(err, tier.ErrSoundObject):
			return nil, httpcall.Refuse(http.StatusConflict, "%v, so its records were not deleted", err)
		case errors.Is(err, tier.ErrUnjudged):
			return nil, httpcall.Refuse(http.StatusServiceUnavailable, "%v", err)
		}
		return answer, err
	}
}

func beginJob(kind string) action {
	return func(c *call) (any, error) {
		if err := c.Stats.Tier.Begin(kind); errors.Is(err, tiering.ErrBusy) {
			return nil, httpcall.Refuse(http.StatusConflict, "%v; wait for it, or end it with 'polylog tier cancel'", err)
		} else if err != nil {
			return nil, err
		}
		return c.showJob()
	}
}

func (c *call) showJob() (any, error) {
	job, ok := c.Stats.Tier.Await(c.Ctx)
	if !ok {
		return nil, httpcall.Refuse(http.StatusNotFound, "this node has run no job since it started")
	}
	return job, nil
}

func cancelJob(p *httpcall.Parameters) action {
	id := p.Text("id")
	return func(c *call) (any, error) {
		c.Stats.Tier.Cancel(id)
		return api.NoContent, nil
	}
}
