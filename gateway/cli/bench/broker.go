package bench

import "context"

// Broker is a broker as seen through one protocol. A round calls its methods in the order in which
// they are declared.
type Broker interface {
	// Name returns a display name for the broker, such as its address.
	Name() string
	// Addresses returns the addresses of the broker's nodes, as host:port.
	Addresses() []string
	// setup creates the round's empty queues or topic.
	setup(ctx context.Context, r *round) error
	// producer and consumer connect. Their index counts from 0.
	producer(ctx context.Context, r *round, index int) (client, error)
	consumer(ctx context.Context, r *round, index int) (client, error)
	// remove deletes what setup created. It returns the number of messages that were left, or -1 if
	// the protocol does not report it.
	remove(ctx context.Context, r *round) (left int64, err error)
}

// client is one producer or consumer of a round, on one connection.
type client interface {
	// ready waits until the client can send or receive messages. It is called after all clients of the
	// round have connected.
	ready(ctx context.Context) error
	// run sends or receives messages. A producer runs until all its messages are settled or the broker
	// stops responding. A consumer runs until finish is called. An error ends the round.
	run(ctx context.Context) error
	// finish stops a consumer cleanly, and returns when the broker has processed all its
	// acknowledgements. It is called once, while run is running. For a producer it does nothing.
	finish(ctx context.Context) error
	// close closes the connection, which makes run return. It may be called at any time.
	close()
}
