// Package amqp10 implements AMQP 1.0 with RabbitMQ 4's address format. It only translates frames
// into calls on the views. The AMQP 0-9-1 front-end owns the listeners, and hands over connections
// whose protocol header requests 1.0.
//
// Guarantees:
//
//   - A publisher gets the "accepted" outcome only once the message is on disk in all its queues.
//   - An unsupported request gets an error that names it. Rejecting a link leaves its session and
//     connection open.
//   - Publishers are blocked by withholding credit, so consumers on the same connection continue.
//
// The goroutine that runs Server.Handle is the connection's reader. It owns the sessions, the links
// and all fields not guarded by a lock. Other goroutines pass work to it with Post. A second
// goroutine writes to the socket, and a third commits published messages.
//
// A session's lock orders its frames, and is acquired before the writer's lock. The connection's
// and the publisher's locks are leaf locks.
//
// Start with connection.go, session.go and link.go. A message comes in through inbound.go,
// publish.go and publisher.go, and goes out through consume.go.
//
// # Reasons and limits
//
//   - The broker throttles publishers by link credit, and never closes the session window. A link
//     gets enough credit to fill half of amqp.publish_buffer, based on its recent message sizes.
//     The broker renews credit while the buffer has room. It never revokes credit, because some
//     clients then miscount.
//   - A missing permission or a bad address ends only the link, and a bad message is only rejected.
//     RabbitMQ ends the session for some of these, which takes the other links of an application
//     down.
//   - When a queue is deleted, the broker immediately detaches its senders. Messages in flight get
//     no outcome, so the client fails them with the link's error. The outcome released would hide
//     the loss, because go-amqp treats it as success.
//   - A message that is refused within a transaction makes the commit roll back. Qpid JMS does not
//     wait for such outcomes, and would otherwise commit a part of its work.
//   - If the disk is full, a commit rolls back instead of waiting. Waiting would block the
//     connection's consumers, whose acks could free disk space.
//   - If an RPC client's server-named reply queue no longer exists, the response is dropped and
//     counts as unroutable. A connection with an open transaction may even attach a new link to the
//     missing queue, because Spring attaches one for each response.
//   - A JMS subscription's queue lacks x-declared-for if it was created before all nodes supported
//     that argument, so that an upgrade does not change which policy applies to it.
//   - To subscribe, the broker declares the queue, starts the consumer, and then binds the queue.
//     Binding comes last because, until the queue has a consumer, another client could replace it
//     and inherit the binding. A crash between these steps leaves an empty queue, which the next
//     subscriber binds.
//   - The subscriber of an unshared subscription is an exclusive consumer, which is enforced across
//     nodes.
//   - A reconnecting client can take over its JMS client ID once the old connection has been silent
//     for 10 s, without waiting for two missed heartbeats. To detect that silence, the broker asks
//     every connection with an ID to send a frame every 5 s. If nobody else asks for the ID, the
//     usual amqp.heartbeat timeout applies.
//   - A queue with x-requeue: tail appends a copy on every requeue anyway. A modified outcome's
//     annotations go into the copy's _moved header, because a key would need the copy's offset,
//     which is unknown until the commit.
package amqp10
