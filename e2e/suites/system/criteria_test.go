package system

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestACopyMustHaveEachRecordOnceAndInOrder(t *testing.T) {
	t.Parallel()
	for values, isRight := range map[string]bool{"1 2 4": true, "1 2 3 4": true, "1 4": false, "1 2 2 4": false, "2 1 4": false} {
		var copied []*kgo.Record
		for value := range strings.FieldsSeq(values) {
			copied = append(copied, &kgo.Record{Value: []byte(value)})
		}
		if err := checkCopy("r", []string{"1", "2", "4"}, copied); errors.Is(err, errWrong) == isRight {
			t.Errorf("%s: got %v", values, err)
		}
	}
}

func record(value string, offset int) string {
	return fmt.Sprintf(`{"name":"record_data","value":%q,"partition":1,"offset":%d}`+"\n", value, offset)
}

func TestAGroupMayRepeatOnlyUncommittedRecords(t *testing.T) {
	t.Parallel()
	const (
		commit = `{"name":"offsets_committed","success":true,"offsets":[{"partition":1,"offset":1}]}` + "\n"
		failed = `{"name":"offsets_committed","success":false,"offsets":[{"partition":1,"offset":1}]}` + "\n"
		accept = `{"name":"offsets_acknowledged","success":true,"partitions":[{"partition":1,"offsets":[0]}]}` + "\n"
	)
	a, b := record("a", 0), record("b", 1)
	for output, isRight := range map[string]bool{
		a + commit + b + b: true, a + failed + a + b + commit: true, a + accept + b: true,
		a + commit + a + b: false, a + accept + a + b: false, a + b + record("a", 2): false, commit + b: false,
	} {
		var d driver
		for _, part := range []string{output[:7], output[7:]} { // a pipe may split a line
			fmt.Fprint(&d, part)
		}
		if err := checkGroup("g", []string{"a", "b"}, d.events); errors.Is(err, errWrong) == isRight {
			t.Errorf("got %v for\n%s", err, output)
		}
	}
}

func TestAGroupDoesNotPassWithoutEvidence(t *testing.T) {
	t.Parallel()
	delivery := event{Name: "record_data", Value: "a"}
	commit := event{Name: "offsets_committed", Success: true, Offsets: []position{{Offset: 1}}}
	if checkGroup("g", nil, []event{delivery, commit}) == nil {
		t.Error("it passed without an acknowledged record")
	}
	if checkGroup("g", []string{"a"}, []event{delivery}) == nil {
		t.Error("it passed without a commit")
	}
}

func TestCleanRestartsRepeatNoRecord(t *testing.T) {
	t.Parallel()
	a, b := record("a", 0), record("b", 1)
	failed := func(why string, partition int) string {
		return fmt.Sprintf(`{"name":"offsets_committed","error":%q,"offsets":[{"partition":%d}]}`+"\n", why, partition)
	}
	for output, passes := range map[string][]string{
		a + b: {static, cooperative}, a + failed("in a rebalance", 1) + a: {cooperative},
		a + b + a: nil, a + record("a", 1): nil, a + failed("in a rebalance", 2) + a: nil, a + failed("timeout", 1) + a: nil,
	} {
		var d driver
		fmt.Fprint(&d, output)
		for _, group := range []string{static, cooperative} {
			if err := checkOnce(group, d.events); errors.Is(err, errWrong) == slices.Contains(passes, group) {
				t.Errorf("%s: got %v for\n%s", group, err, output)
			}
		}
	}
}

const (
	start  = `{"name":"startup_complete"}` + "\n"
	assign = `{"name":"partitions_assigned","partitions":[{"partition":1}]}` + "\n"
	revoke = `{"name":"partitions_revoked","partitions":[{"partition":1}]}` + "\n"
)

func TestARebalanceOfAnyMemberIsNoticed(t *testing.T) {
	t.Parallel()
	for output, isRight := range map[string]bool{record("a", 0): true, assign: false, revoke: false} {
		g := &group{members: []*driver{{}, {}}}
		fmt.Fprint(g.members[0], assign) // before the step
		step := withoutRebalance("a restart", g, func() error {
			_, err := fmt.Fprint(g.members[1], output)
			return err
		})
		if err := step(); errors.Is(err, errWrong) == isRight {
			t.Errorf("got %v for\n%s", err, output)
		}
	}
}

func TestAMemberReadsItsPartitionsConsecutively(t *testing.T) {
	t.Parallel()
	a, b, c := record("a", 4), record("b", 5), record("c", 6)
	for output, isRight := range map[string]bool{
		assign + a + b + c: true, assign + a + b + revoke + assign + a: true, assign + a + start + assign + c: true,
		assign + a + c: false, assign + a + a: false, a: false, assign + revoke + a: false, assign + start + a: false,
	} {
		var d driver
		fmt.Fprint(&d, output)
		if err := checkMember("g", d.events); errors.Is(err, errWrong) == isRight {
			t.Errorf("got %v for\n%s", err, output)
		}
	}
}
