package api

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

// timedWriter is a response whose writes fail after its deadline.
type timedWriter struct {
	http.ResponseWriter
	deadline time.Time
}

func (w *timedWriter) SetWriteDeadline(t time.Time) error {
	w.deadline = t
	return nil
}

func (w *timedWriter) Write(p []byte) (int, error) {
	if time.Now().After(w.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return w.ResponseWriter.Write(p)
}

func TestALargeListOutlastsTheRequestsDeadlineUnlessItStalls(t *testing.T) {
	for perRow, isComplete := range map[time.Duration]bool{10 * time.Millisecond: true, time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			l := make(List, 19_000)
			for i := range l {
				l[i] = Item{Name: strconv.Itoa(i), Describe: func() (object, error) {
					time.Sleep(perRow)
					return object{}, nil
				}}
			}
			defer func() {
				if cause := recover(); (cause == http.ErrAbortHandler) == isComplete {
					t.Errorf("with %v for each row, the response ends with %v", perRow, cause)
				}
			}()
			body := httptest.NewRecorder()
			err := (&Call{}).sendList(&timedWriter{body, time.Now().Add(listStall)}, l.Indexed())
			var rows []object
			if err := errors.Join(err, json.Unmarshal(body.Body.Bytes(), &rows)); err != nil || len(rows) != len(l) {
				t.Errorf("%d of %d rows were sent: %v", len(rows), len(l), err)
			}
		})
	}
}
