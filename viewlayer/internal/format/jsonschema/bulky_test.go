package jsonschema

import (
	"strings"
	"testing"
	"testing/synctest"
)

// Simulated nodes share one process, and a node that crashes never releases its semaphore.
func TestALargeCheckWaitsOnlyForChecksOfTheSameParser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const text = `{"type":"string","pattern":"^a"}`
		busy, idle := mustParse(t, text), mustParse(t, text)
		payload := []byte(`"` + strings.Repeat("a", bulkyBytes) + `"`)
		busy.bulky <- struct{}{}
		checked := make(chan error, 1)
		go func() { checked <- busy.validate(payload) }()
		if err := idle.validate(payload); err != nil {
			t.Error(err)
		}
		if synctest.Wait(); len(checked) > 0 {
			t.Error("two large checks ran at once")
		}
		<-busy.bulky
		if err := <-checked; err != nil {
			t.Error(err)
		}
	})
}
