package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/logstore/direct"
)

// wayTexts explains each reason why bytes of a direct topic went through the log.
var wayTexts = map[string]string{
	direct.Quiet.String():      "the node's direct topics got too few bytes",
	direct.Small.String():      fmt.Sprintf("the batches had less than %d bytes", direct.BatchMin),
	direct.Throttling.String(): "waiting for uploads might have slowed the producer",
	direct.Mixed.String():      "the producer also wrote to topics that are not direct",
	direct.Copied.String():     "the broker split or rewrote the batches",
	direct.Refused.String():    "the bucket failed or was slow, or the node could not use it",
}

// writtenTexts returns the fraction of a topic's bytes that were written directly, and the reasons
// for the rest.
func writtenTexts(a *stats.Account) []string {
	var all int64
	for _, bytes := range a.Written {
		all += bytes
	}
	if all == 0 {
		return nil
	}
	share := func(way string) string {
		return fmt.Sprintf("%.0f%% (%s)", 100*float64(a.Written[way])/float64(all), inBytes(a.Written[way]))
	}
	texts := []string{share(direct.Uploaded.String()) + " direct"}
	if a.UploadMillis > 0 {
		texts[0] += fmt.Sprintf("; an upload takes %d ms", a.UploadMillis)
	}
	largestFirst := func(x, y string) int { return cmp.Or(cmp.Compare(a.Written[y], a.Written[x]), cmp.Compare(x, y)) }
	for _, way := range slices.SortedFunc(maps.Keys(a.Written), largestFirst) {
		if way != direct.Uploaded.String() {
			texts = append(texts, share(way)+" through the log: "+cmp.Or(wayTexts[way], word(way)))
		}
	}
	return texts
}
