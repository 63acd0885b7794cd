package importapi

// KafkaAccess describes how Kafka clients can reach a vhost. The zero value means no blocker.
type KafkaAccess struct {
	// ClosesWithUsers means that storing a user or grant would end anonymous access.
	ClosesWithUsers bool `json:"closes_with_users,omitempty"`
	// NeedsLogin means that clients on other hosts must log in.
	NeedsLogin bool `json:"needs_login,omitempty"`
	// LacksListener means that the vhost is not the default vhost of any listener.
	LacksListener bool `json:"lacks_listener,omitempty"`
	// LacksUsers means that, in addition, only administrators may enter the vhost.
	LacksUsers bool `json:"lacks_users,omitempty"`
}
