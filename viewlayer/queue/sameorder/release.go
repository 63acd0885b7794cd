package sameorder

// Release ends a Hold and leaves a Cut in place: a node still applies what was ordered before it
// lost its majority.
func (o *Order) Release() { o.change(func() { o.held = false }) }
