package system

import (
	"errors"
	"fmt"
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
		if err := checkCopy([]string{"1", "2", "4"}, copied); errors.Is(err, errWrong) == isRight {
			t.Errorf("%s: got %v", values, err)
		}
	}
}

func TestAGroupMayRepeatOnlyUncommittedRecords(t *testing.T) {
	t.Parallel()
	record := func(value string, offset int) string {
		return fmt.Sprintf(`{"name":"record_data","value":%q,"partition":1,"offset":%d}`+"\n", value, offset)
	}
	const (
		commit = `{"name":"offsets_committed","success":true,"offsets":[{"partition":1,"offset":1}]}` + "\n"
		failed = `{"name":"offsets_committed","success":false,"offsets":[{"partition":1,"offset":1}]}` + "\n"
		accept = `{"name":"offsets_acknowledged","success":true,"partitions":[{"partition":1,"offsets":[0]}]}` + "\n"
	)
	a, b := record("a", 0), record("b", 1)
	for output, isRight := range map[string]bool{
		a + commit + b + b: true, a + failed + a + b: true, a + accept + b: true,
		a + commit + a + b: false, a + accept + a + b: false, a + b + record("a", 2): false, b: false,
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
