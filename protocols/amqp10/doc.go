// Package amqp10 is the front-end for AMQP 1.0, with the addresses of RabbitMQ 4. It translates
// frames into calls on the views, and holds no rule about messages. The front-end for 0-9-1 owns
// the listeners, and hands a connection over when its protocol header asks for 1.0.
//
// It guarantees:
//   - A publisher gets the outcome accepted only when its message is on disk in all its queues.
//   - A request that is not served is refused with its name. A refused link leaves its session and
//     its connection open.
//   - A publisher that is blocked gets no more credit, so that the connection's consumers go on.
//
// The goroutine of Server.Handle is a connection's reader. It owns the sessions, the links and
// every field without a lock. Other goroutines leave work for it with Post. One goroutine writes to
// the socket, and one commits what was published.
//
// A session's lock orders the session's frames, and is taken before the writer's. No other lock is
// taken while the connection's or the publisher's is held.
//
// Start with connection.go, session.go and link.go. A message comes in through inbound.go,
// publish.go and publisher.go, and goes out through consume.go.
package amqp10
