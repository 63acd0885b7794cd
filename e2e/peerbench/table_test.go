package main

import (
	"bytes"
	"testing"

	"github.com/polylog-broker/polylog/logstore/logbench"
)

func TestTableHasOneLineForEachLoad(t *testing.T) {
	row := func(name string, unit logbench.Unit, ours, theirs, target float64) logbench.Row {
		return logbench.Row{
			Name: name, Target: target,
			Measured: logbench.Measurement{Value: ours, Unit: unit}, Against: logbench.Measurement{Value: theirs, Unit: unit},
		}
	}
	var result, table bytes.Buffer
	err := logbench.WriteJSON(&result, []logbench.Row{
		row("fanout 1+1 rate", logbench.MessagesPerSecond, 900, 300, 10),
		row("topic 1+1 rate", logbench.MessagesPerSecond, 2400, 200, 10),
		row("topic 1+1 confirm p99", logbench.Seconds, 0.002, 0.004, 0),
	})
	if err == nil {
		err = writeTable(&table, result.Bytes())
	}
	const want = `| load       | ratio | rate               | confirm p99  |
| ---------- | ----- | ------------------ | ------------ |
| fanout 1+1 | 3.00  | **900/s vs 300/s** |              |
| topic 1+1  | 12.00 | 2,400/s vs 200/s   | 2 ms vs 4 ms |
`
	if err != nil || table.String() != want {
		t.Errorf("%v; the table is\n%s, want\n%s", err, &table, want)
	}
}
