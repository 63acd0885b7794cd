package kafka

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/producer"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// requestError means that the input is not a supported request, and that the sender would not
// understand a response.
type requestError struct{ what string }

func (e *requestError) Error() string { return e.what }

func requestErrorf(format string, args ...any) error {
	return &requestError{fmt.Sprintf(format, args...)}
}

// errorCode is a row of the table that maps the views' errors to Kafka's codes.
type errorCode struct {
	name string // package.Type or package.ErrName
	is   func(error) bool
	code int16
}

func onType[T error](code int16) errorCode {
	t := reflect.TypeFor[T]()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return errorCode{t.String(), func(err error) bool { _, ok := errors.AsType[T](err); return ok }, code}
}

// onValue returns the row for a sentinel error. name is package.ErrName.
func onValue(name string, target error, code int16) errorCode {
	return errorCode{name, func(err error) bool { return errors.Is(err, target) }, code}
}

// errorCodes maps the errors of the views and the log to Kafka's error codes. The first matching
// row wins, so a cause is listed before the errors that wrap it. The table has every error that a
// view exports.
var errorCodes = []errorCode{
	onType[*privateError](codeTopicAuthorizationFailed),
	onType[*readOnlyError](codeTopicAuthorizationFailed),
	onType[*partitionError](codeUnknownTopicOrPartition),

	onType[*access.TagError](codeClusterAuthorizationFailed),
	onType[*access.NotFoundError](codeResourceNotFound),
	onType[*access.InvalidError](codeInvalidRequest),
	onType[*access.FixedError](codePolicyViolation),
	onType[*quota.InvalidError](codeInvalidRequest),
	onType[*topic.UnknownError](codeUnknownTopicOrPartition),
	onType[*topic.UnknownIDError](codeUnknownTopicID),
	onType[*topic.ExistsError](codeTopicAlreadyExists),
	onType[*topic.PartitionsError](codeInvalidPartitions),
	onType[*topic.GrowthError](codeInvalidPartitions),
	onType[*topic.FixedPartitionsError](codePolicyViolation),
	onType[*topic.ConfigError](codeInvalidConfig),
	onType[*topic.ImportError](codePolicyViolation),
	onType[*topic.BypassedError](codeTopicAuthorizationFailed), // clients silently retry most others
	onType[*topic.NameError](codeInvalidTopicException),

	onType[*message.TooLargeError](codeMessageTooLarge),
	onType[*message.PropertiesError](codeInvalidRecord),
	onType[*message.TableError](codeInvalidRecord),
	onType[*exchange.UnknownError](codeUnknownTopicOrPartition),
	onType[*exchange.InternalTopicError](codeTopicAuthorizationFailed),
	onType[*publish.FullError](codeMessageTooLarge),
	onType[*publish.OverflowError](codePolicyViolation),
	onType[*publish.RouteError](codePolicyViolation),
	onType[*publish.TransactionError](codePolicyViolation),
	onType[*publish.RecordError](codeInvalidRecord),
	onType[*publish.SchemaError](codeInvalidRecord),
	onType[*topic.ViolationError](codeInvalidRecord),
	onType[*publish.TimestampError](codeInvalidTimestamp),
	onType[*queue.LockedError](codeTopicAuthorizationFailed),
	onType[*queue.InequivalentError](codeInvalidRequest),
	onType[*queue.ArgumentError](codeInvalidRequest),
	onType[*queue.InternalError](codeTopicAuthorizationFailed),
	onType[*queue.InUseError](codePolicyViolation),
	onType[*queue.NotEmptyError](codePolicyViolation),
	onType[*queue.ExclusiveError](codeTopicAuthorizationFailed),
	onType[*queue.GoneError](codeUnknownTopicOrPartition),
	onType[*queue.MoveError](codePolicyViolation),
	onType[*queue.LimitError](codePolicyViolation),
	onType[*queue.NotAcquiredError](codeInvalidRecordState),
	onType[*queue.StreamError](codeInvalidRequest),

	onType[*group.InvalidGroupError](codeInvalidGroupID),
	onType[*group.InvalidSessionTimeoutError](codeInvalidSessionTimeout),
	onType[*group.InconsistentProtocolError](codeInconsistentGroupProtocol),
	onType[*group.UnknownMemberError](codeUnknownMemberID),
	onType[*group.MemberIDRequiredError](codeMemberIDRequired),
	onType[*group.FencedInstanceError](codeFencedInstanceID),
	onType[*group.IllegalGenerationError](codeIllegalGeneration),
	onType[*group.RebalanceInProgressError](codeRebalanceInProgress),
	onType[*group.FullGroupError](codeGroupMaxSizeReached),
	onType[*group.TooManyGroupsError](codeGroupMaxSizeReached),
	onType[*group.NonEmptyGroupError](codeNonEmptyGroup),
	onType[*group.NotFoundError](codeGroupIDNotFound),
	onType[*group.SubscribedError](codeGroupSubscribedToTopic),
	onValue("group.ErrLostOffset", group.ErrLostOffset, codeOffsetOutOfRange),
	onType[*group.MetadataTooLargeError](codeOffsetMetadataTooLarge),
	onType[*group.SettingError](codeInvalidConfig),
	onType[*group.HeartbeatError](codeInvalidRequest),
	onType[*group.TypeError](codeGroupIDNotFound),
	onType[*group.FencedEpochError](codeFencedMemberEpoch),
	onType[*group.StaleEpochError](codeStaleMemberEpoch),
	onType[*group.UnreleasedInstanceError](codeUnreleasedInstanceID),
	onType[*group.AssignorError](codeUnsupportedAssignor),
	onType[*group.PatternError](codeInvalidRegularExpression),
	onType[*group.NotCoordinatorError](codeNotCoordinator),
	onType[*group.UnavailableError](codeCoordinatorNotAvailable),
	onType[*producer.OutOfOrderSequenceError](codeOutOfOrderSequenceNumber),
	onType[*producer.InvalidEpochError](codeInvalidProducerEpoch),
	onType[*group.CorruptValueError](codeUnknownServerError),

	onValue("transaction.ErrNotCoordinator", transaction.ErrNotCoordinator, codeNotCoordinator),
	onValue("transaction.ErrInvalidID", transaction.ErrInvalidID, codeInvalidRequest),
	onValue("transaction.ErrTimeout", transaction.ErrTimeout, codeInvalidTransactionTimeout),
	onValue("transaction.ErrUnknownID", transaction.ErrUnknownID, codeInvalidProducerIDMapping),
	onValue("transaction.ErrFenced", transaction.ErrFenced, codeInvalidProducerEpoch),
	onValue("transaction.ErrRestored", transaction.ErrRestored, codeUnknownProducerID),
	onValue("transaction.ErrState", transaction.ErrState, codeInvalidTxnState),
	onValue("transaction.ErrEnding", transaction.ErrEnding, codeConcurrentTransactions),
	onValue("transaction.ErrTooLarge", transaction.ErrTooLarge, codePolicyViolation),

	onType[*logstore.UnknownShardError](codeUnknownTopicOrPartition),
	onType[*logstore.OffsetRangeError](codeOffsetOutOfRange),
	onType[*logstore.LimitError](codeMessageTooLarge),
	onType[*logstore.DiskFullError](codeKafkaStorageError),
	onType[*logstore.FailedError](codeKafkaStorageError),
	onType[*logstore.CorruptError](codeKafkaStorageError),
	onType[*logstore.BucketError](codeKafkaStorageError),
	onValue("logstore.ErrClosed", logstore.ErrClosed, codeNotLeaderOrFollower),
	onValue("access.ErrUndecided", access.ErrUndecided, codeNotLeaderOrFollower),
	onValue("budget.ErrFull", budget.ErrFull, codePolicyViolation),
	onValue("logstore.ErrReadOnly", logstore.ErrReadOnly, codePolicyViolation),

	onValue("record.ErrTooLarge", record.ErrTooLarge, codeMessageTooLarge),
	onValue("record.ErrMagic", record.ErrMagic, codeInvalidRecord),
	onValue("record.ErrCodec", record.ErrCodec, codeUnsupportedCompressionType),
	onValue("record.ErrMalformed", record.ErrMalformed, codeInvalidRecord),
	onValue("record.ErrCRC", record.ErrCRC, codeCorruptMessage),
	onValue("record.ErrTruncated", record.ErrTruncated, codeCorruptMessage),

	// These come last, because they may wrap any of the others.
	onType[*logstore.UnknownOutcomeError](codeRequestTimedOut),
	onType[*logstore.UnavailableError](codeNotEnoughReplicas), // after the previous row, because this error may be its cause
	onValue("context.DeadlineExceeded", context.DeadlineExceeded, codeRequestTimedOut),
	onValue("context.Canceled", context.Canceled, codeNotLeaderOrFollower),
}

// code returns the code of err, which outages.go may replace. An error that is not in the table is
// a fault of the broker's own.
func code(err error) int16 {
	if err == nil {
		return codeNone
	}
	if e, ok := errors.AsType[*batchError](err); ok {
		return e.code
	}
	if e, ok := errors.AsType[*unfulfilledError](err); ok {
		return e.code
	}
	if e, ok := errors.AsType[*access.RefusedError](err); ok {
		return deniedCode(e.Resource.Kind)
	}
	for i := range errorCodes {
		if errorCodes[i].is(err) {
			return errorCodes[i].code
		}
	}
	return codeUnknownServerError
}
