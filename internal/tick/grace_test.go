package tick

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestGraceBeginsWhenStoppingAndEndsWithItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		stopping, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		parent, cancel := WithGrace(t.Context(), stopping, time.Second)
		defer cancel()
		child, cancel := WithGrace(parent, stopping, time.Hour)
		defer cancel()
		<-child.Done()
		if got, want := time.Since(began), time.Minute+time.Second; got != want {
			t.Errorf("cancelled after %v, want %v", got, want)
		}
	})
}
