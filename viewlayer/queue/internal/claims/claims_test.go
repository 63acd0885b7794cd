package claims

import (
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAnIndexRecordKeepsInterruptions(t *testing.T) {
	t.Parallel()
	spans := []Span{{0, 1, 0, 0}, {1, 2, 3, 2}, {2, 4, 3, 2 | Interrupted}, {4, 5, 1, Interrupted}}
	var w Writer
	_, _, got, err := Parse(append(w.open(KindReturned, SubjectOf(&topic.Topic{Name: "q"}), 0, spans), '}'))
	if err != nil || !slices.Equal(got, spans) {
		t.Errorf("got %v, %v; want %v", got, err, spans)
	}
}

func TestAAssignedClaimHasOneRangeOfMessages(t *testing.T) {
	t.Parallel()
	for ranges, isRight := range map[string]bool{"[4,1]": true, "[4,0]": false, "[4,1],[6,1]": false, "[4,1,1,0]": false} {
		_, _, _, err := ParseAssigned([]byte(`{"kind":"claim","ranges":[` + ranges + `],"seat":1,"time":1}`))
		if (err == nil) != isRight {
			t.Errorf("the ranges %s give the error %v", ranges, err)
		}
	}
}

func FuzzNoNameMisleadsParseAssigned(f *testing.F) {
	for _, name := range []string{"q", `,"ranges":[[1,1]],"seat":1,"time":1}`, `\`, ",", "time", "\x01\xff"} {
		f.Add(name)
	}
	fill := strings.NewReplacer(logstore.ReceiptFirst, "40", logstore.ReceiptCount, "2", logstore.ReceiptTime, "1700")
	f.Fuzz(func(t *testing.T, name string) {
		template := Template(SubjectOf(&topic.Topic{Namespace: name, Name: name}), 7, Suffix(name, Stamp(name, 3)))
		value := []byte(fill.Replace(string(template)))
		if registration, s, at, err := ParseAssigned(value); registration != 7 || s != (Span{First: 40, End: 42}) || at != 1700 || err != nil {
			t.Errorf("%s is read as %d, %v, %d; error %v", value, registration, s, at, err)
		}
		for _, cut := range []int{0, len(value) / 2, len(value) - 1} {
			if _, _, _, err := ParseAssigned(value[:cut]); err == nil {
				t.Errorf("%s is no error", value[:cut])
			}
		}
	})
}
