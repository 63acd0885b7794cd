package cli

import (
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/printable"
)

// verdictPause is how often `import status -may-move` looks for a fresh report.
const verdictPause = 500 * time.Millisecond

// checkVerdicts returns an error unless all chosen rows may move or have moved. Otherwise it
// returns the age of the oldest reading behind them. A nil expression chooses all rows.
func checkVerdicts(reports []importapi.Report, only *regexp.Regexp) (age time.Duration, err error) {
	chosen, isCut := 0, false
	for _, m := range reports {
		tells := m.Kind == importapi.KindKafka || m.ReadMillis > 0
		if !tells && only == nil {
			return 0, fmt.Errorf("an import %s does not tell what may move; upgrade it and the nodes", word(m.Kind))
		}
		// The rows that must wait come first, so those that were cut off are as clear as the last.
		if m.MoreRows > 0 && tells && (len(m.Rows) == 0 || !m.Rows[len(m.Rows)-1].IsClear()) {
			return 0, errors.New("more queues, topics and groups must wait than a report can hold")
		}
		isCut = isCut || m.MoreRows > 0
		for _, r := range m.Rows {
			switch {
			case only != nil && !only.MatchString(r.Name), r.Kind == "temporary":
			case r.Verdict == "":
				return 0, fmt.Errorf("%s %s has no verdict; upgrade the import and the nodes", word(r.Kind), word(r.Name))
			case r.Kind == "conflict":
				return 0, errors.New(printable.Line(r.Name + ": " + r.Trouble))
			case !r.IsClear():
				return 0, fmt.Errorf("%s %s must wait: %s", word(r.Kind), word(r.Name), printable.Line(r.Reason))
			default:
				chosen, age = chosen+1, max(age, time.Duration(m.AgeMillis+m.ReadMillis)*time.Millisecond)
			}
		}
	}
	if chosen == 0 && isCut {
		return 0, errors.New("a report has more rows than it can hold; leave out -only, or split an import from Kafka with -topics and -groups")
	}
	if chosen == 0 {
		return 0, errors.New("no import reports a queue, stream, topic or group to judge")
	}
	return age, nil
}

// verdictRows returns nothing for a report without verdicts.
func verdictRows(m importapi.Report) (rows [][]any) {
	for _, r := range m.Rows {
		verdict := r.Verdict
		if r.Reason != "" {
			verdict += ": " + r.Reason
		}
		if verdict != "" && r.Kind != "conflict" {
			rows = append(rows, []any{word(r.Kind), word(r.Name), printable.Line(verdict)})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	return append([][]any{{""}, {"KIND", "NAME", "VERDICT"}}, rows...)
}
