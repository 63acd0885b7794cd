package revision

// Positions lets a node ask the other members for their positions instead of making a round trip
// through the replicated log. A new node then serves no client until a member knows of it.
const Positions = 12
