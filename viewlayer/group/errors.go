package group

import (
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// InvalidGroupError means that a group cannot have this name.
type InvalidGroupError struct{ Group string }

func (e *InvalidGroupError) Error() string {
	if e.Group == "" {
		return "the group has no name; set the consumer's group id"
	}
	return fmt.Sprintf("the group's name has %d bytes, at most %d are allowed", len(e.Group), NameMax)
}

// InvalidSessionTimeoutError means that a member asked for a forbidden session timeout.
type InvalidSessionTimeoutError struct{ Got, Min, Max time.Duration }

func (e *InvalidSessionTimeoutError) Error() string {
	return fmt.Sprintf("the session timeout is %v, but must be from %v to %v", e.Got, e.Min, e.Max)
}

// InconsistentProtocolError means that a member does not match the group's protocol type, or
// supports no protocol that all members support.
type InconsistentProtocolError struct{ Group, What string }

func (e *InconsistentProtocolError) Error() string {
	return fmt.Sprintf("group '%s': %s", e.Group, e.What)
}

// UnknownMemberError means that the group has no such member (any more). The client joins again,
// without a member id.
type UnknownMemberError struct{ Group, MemberID, InstanceID string }

func (e *UnknownMemberError) Error() string {
	if e.InstanceID != "" {
		return fmt.Sprintf("group '%s' has no member '%s' of instance '%s'; join again", e.Group, e.MemberID, e.InstanceID)
	}
	return fmt.Sprintf("group '%s' has no member '%s'; join again", e.Group, e.MemberID)
}

// MemberIDRequiredError gives a new member the id that it joins with (KIP-394).
type MemberIDRequiredError struct{ MemberID string }

func (e *MemberIDRequiredError) Error() string { return "join again with the member id " + e.MemberID }

// FencedInstanceError means that a static member's place was taken by another process with the same
// instance id (KIP-345).
type FencedInstanceError struct{ Group, InstanceID string }

func (e *FencedInstanceError) Error() string {
	return fmt.Sprintf("another member of group '%s' took over the instance '%s'; two processes use the same instance id", e.Group, e.InstanceID)
}

// IllegalGenerationError means that a member's generation differs from the group's.
type IllegalGenerationError struct {
	Group     string
	Got, Want int32
}

func (e *IllegalGenerationError) Error() string {
	return fmt.Sprintf("generation %d of group '%s' is not the current one, %d; join again", e.Got, e.Group, e.Want)
}

// RebalanceInProgressError means that the members are about to rejoin.
type RebalanceInProgressError struct{ Group string }

func (e *RebalanceInProgressError) Error() string {
	return fmt.Sprintf("group '%s' is rebalancing; join again", e.Group)
}

// FullGroupError means that the group has reached the maximum number of members.
type FullGroupError struct {
	Group string
	Max   int
}

func (e *FullGroupError) Error() string {
	return fmt.Sprintf("group '%s' has %d members, which is the limit group.members_max", e.Group, e.Max)
}

// TooManyGroupsError means that no further group may have members.
type TooManyGroupsError struct {
	Group string
	Max   int
}

func (e *TooManyGroupsError) Error() string {
	return fmt.Sprintf("group '%s' is refused: %d groups have members; raise group.groups_max to allow more", e.Group, e.Max)
}

// NonEmptyGroupError means that the request is only allowed for groups without members.
type NonEmptyGroupError struct{ Group string }

func (e *NonEmptyGroupError) Error() string {
	return fmt.Sprintf("group '%s' has members; stop them first", e.Group)
}

// NotFoundError means that there is no such group.
type NotFoundError struct{ Group string }

func (e *NotFoundError) Error() string { return fmt.Sprintf("there is no group '%s'", e.Group) }

// SubscribedError means that a committed offset cannot be removed, as the group reads its topic.
type SubscribedError struct{ Group, Topic string }

func (e *SubscribedError) Error() string {
	return fmt.Sprintf("group '%s' subscribes to topic '%s'; stop its members or unsubscribe them first", e.Group, e.Topic)
}

// MetadataTooLargeError means that the metadata of a committed offset is too long.
type MetadataTooLargeError struct{ Got, Max int }

func (e *MetadataTooLargeError) Error() string {
	return fmt.Sprintf("the metadata of a committed offset has %d bytes, at most %d are allowed", e.Got, e.Max)
}

// NotCoordinatorError means that this node does not coordinate the group, or that another
// coordinator has changed it. Nothing was changed. The next request here reloads the group.
type NotCoordinatorError struct{ Group string }

func (e *NotCoordinatorError) Error() string {
	return fmt.Sprintf("another node coordinates group '%s'; ask for its coordinator again", e.Group)
}

// UnavailableError means that the group's state could not be stored, for example without a quorum,
// or that the coordinator is closing. The request may be retried. Nothing was changed, except that
// an offset commit may still take effect before the group's next commit.
type UnavailableError struct {
	Group string
	Err   error // nil: the coordinator is closing
}

func (e *UnavailableError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("group '%s' is no longer coordinated here: the broker is shutting down", e.Group)
	}
	return fmt.Sprintf("group '%s': its state could not be stored: %v", e.Group, e.Err)
}

func (e *UnavailableError) Unwrap() error { return e.Err }

// CorruptValueError means that a key has a value that this program did not write.
type CorruptValueError = stored.CorruptValueError

// HeartbeatError means that a heartbeat breaks the rules of the protocol.
type HeartbeatError struct{ What string }

func (e *HeartbeatError) Error() string { return "the heartbeat is invalid: " + e.What }

// TypeError means that a request is for another type of group.
type TypeError struct {
	Group string
	Type  Type
}

func (e *TypeError) Error() string {
	return fmt.Sprintf("group '%s' has the type %v, which does not support this request", e.Group, e.Type)
}

// FencedEpochError means that a member must give up its partitions and join again.
type FencedEpochError struct {
	Group     string
	Got, Want int32
}

func (e *FencedEpochError) Error() string {
	return fmt.Sprintf("the member of group '%s' has epoch %d, not %d; give up all partitions and join again", e.Group, e.Want, e.Got)
}

// StaleEpochError means that a member must repeat a request after its next heartbeat.
type StaleEpochError struct {
	Group     string
	Got, Want int32
}

func (e *StaleEpochError) Error() string {
	return fmt.Sprintf("the member of group '%s' has epoch %d, not %d; try again after a heartbeat", e.Group, e.Want, e.Got)
}

// UnreleasedInstanceError means that the previous process of a static member has not left.
type UnreleasedInstanceError struct{ Group, InstanceID string }

func (e *UnreleasedInstanceError) Error() string {
	return fmt.Sprintf("another member of group '%s' has the instance id '%s', and has neither left nor timed out", e.Group, e.InstanceID)
}

// AssignorError means that a member asks for an assignor that does not exist.
type AssignorError struct{ Name string }

func (e *AssignorError) Error() string {
	return fmt.Sprintf("there is no assignor %.100q; use %s or %s", e.Name, uniformAssignor, rangeAssignor)
}

// PatternError means that a member subscribes with an invalid RE2 regular expression.
type PatternError struct{ Err error }

func (e *PatternError) Error() string {
	return fmt.Sprintf("the subscribed pattern is invalid: %.300v", e.Err)
}
