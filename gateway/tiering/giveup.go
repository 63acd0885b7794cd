package tiering

import "context"

// GivenUp is the answer to `polylog tier give-up`.
type GivenUp struct {
	Finding
	Count  int64 `json:"count"` // the live records of all parts
	DryRun bool  `json:"dry_run"`
	// Parts lists all ranges that are deleted, and Records only the first. Only a pack has more than
	// one range.
	Parts []Part `json:"parts"`
}

// Part is a range of offsets that is given up.
type Part struct {
	Records
	Count int64 `json:"count"` // the live records among those offsets
}

// GiveUp deletes the records of an object that is missing or damaged. The errors are those of
// tier.Owner.FindLoss, and the store's.
func (n *Node) GiveUp(ctx context.Context, object string, dryRun bool) (*GivenUp, error) {
	l, err := n.Owner.FindLoss(ctx, n.Topics, object)
	if err == nil && !dryRun {
		err = n.Owner.GiveUp(ctx, n.Topics, l)
	}
	if err != nil {
		return nil, err
	}
	g := &GivenUp{Finding: Finding{Object: l.Name, Missing: l.Missing}, DryRun: dryRun}
	for ; l != nil; l = l.Next {
		at := Records{Vhost: l.Topic.Namespace, Topic: l.Topic.Name, Partition: l.Partition, From: l.Records.From, To: l.Records.To}
		g.Parts, g.Count = append(g.Parts, Part{at, l.Live}), g.Count+l.Live
	}
	g.Records = &g.Parts[0].Records
	return g, nil
}
