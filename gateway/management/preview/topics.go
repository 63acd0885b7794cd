package preview

import (
	"fmt"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Settings returns the effects of replacing a topic with a result of topic.Catalog.Preview.
func Settings(c *api.Call, t, next *topic.Topic, records int64) (effects []api.Effect, _ error) {
	if by := c.Topics.KeepsLess(t, next, c.Defaults); by != nil {
		n, err := c.Forecast().CountSooner(c.Ctx, []*topic.Topic{t}, []*topic.Topic{next})
		if err != nil {
			return nil, err
		}
		if n[0].Records > 0 {
			effects = append(effects, deletion(n[0], by, true))
		}
	}
	if next.Compacts() && !t.Compacts() && records > 1 {
		text := fmt.Sprintf("keeps only the latest of its %d records for each key (cleanup.policy)", records)
		effects = append(effects, api.Effect{Kind: "compacted", Named: true, Text: text})
	}
	locate(effects, t, c.Principal)
	return effects, nil
}
