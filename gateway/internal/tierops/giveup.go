package tierops

import "context"

// GivenUp is the answer to `polylog tier give-up`.
type GivenUp struct {
	Finding
	Count  int64 `json:"count"` // the live records among those offsets
	DryRun bool  `json:"dry_run"`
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
	at := &Records{Vhost: l.Topic.Namespace, Topic: l.Topic.Name, Partition: l.Partition, From: l.Records.From, To: l.Records.To}
	return &GivenUp{Finding{l.Name, l.Missing, at}, l.Live, dryRun}, nil
}
