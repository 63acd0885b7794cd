package net

import "context"

// Sim is the network of a simulation. It is nil outside one.
var Sim interface {
	Dial(ctx context.Context, network, address string) (Conn, error)
	Listen(network, address string) (Listener, error)
}
