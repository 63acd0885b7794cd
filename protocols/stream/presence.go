package stream

import "time"

// PresenceWait is the timeout of a read that only checks whether the client has disconnected.
const PresenceWait = time.Millisecond
