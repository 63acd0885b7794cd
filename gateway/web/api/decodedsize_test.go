package api

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// The test is not parallel, because it reads the heap of the process.
func TestDecodedSizeIsNotBelowWhatIsAllocated(t *testing.T) {
	if raceEnabled {
		t.Log("the race detector pads small objects; `make test` runs this without it")
		return
	}
	var fields strings.Builder
	for i := range 30_000 {
		fmt.Fprintf(&fields, `"%x":0,`, i)
	}
	list := func(element string) string { return `{"a":[` + strings.Repeat(element+",", 20_000) + `0]}` }
	for _, text := range []string{
		list(`{"":0}`), list(`{}`), list(`[[]]`), list(`0`), list(`{"\"":{"":{"":[]}}}`), "{" + fields.String() + `"":0}`,
		list(`{"name":"q","vhost":"/","durable":true,"auto_delete":false,"arguments":{}}`),
	} {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		f, err := ParseFields([]byte(text))
		runtime.GC()
		runtime.ReadMemStats(&after)
		runtime.KeepAlive(f)
		if took, estimate := int(after.HeapAlloc)-int(before.HeapAlloc), len(text)+decodedSize([]byte(text)); err != nil || took > estimate {
			t.Errorf("%.30s takes %d bytes, and the estimate is %d (error %v)", text, took, estimate, err)
		}
	}
}
