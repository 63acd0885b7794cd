package exchange

import "github.com/polylog-broker/polylog/viewlayer/topic"

// IsBound reports whether an exchange has a binding to the topic.
func (r *Router) IsBound(t *topic.Topic) bool { return len(r.bindingsOf(idText(t.ID))) > 0 }
