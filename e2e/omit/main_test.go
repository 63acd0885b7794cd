package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

var module = fstest.MapFS{
	"go.mod": {Data: []byte("module example\n\ngo 1.26\n")},
	"logstore/log.go": {Data: []byte(`package logstore
type Condition struct{ Key string }
func KeyAbsent(key string) Condition { return Condition{key} }
type File struct{ IsSynced bool }
func (f *File) Sync() error { f.IsSynced = true; return nil }
func Unused() []Condition { return []Condition{KeyAbsent("unused")} }
`)},
	"view/view.go": {Data: []byte(`package view
import "example/logstore"
func absent(key string) logstore.Condition { return logstore.KeyAbsent(key) }
func write(f *logstore.File) ([]logstore.Condition, error) {
	return []logstore.Condition{absent("tested"), absent("untested")}, f.Sync()
}
`)},
	"view/view_test.go": {Data: []byte(`package view
import ("testing"; "example/logstore")
func TestWrite(t *testing.T) {
	var f logstore.File
	if c, _ := write(&f); c[0].Key != "tested" || !f.IsSynced { t.Fail() }
}
func TestBroken(t *testing.T) { write(new(logstore.File)); t.Fail() }
`)},
}

func TestOmissionsThatNoTestNoticesAreReported(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", module); err != nil {
		t.Fatal(err)
	}
	const want = `TestBroken of example/view fails although nothing is left out, and does not count
UNNOTICED logstore/log.go:6: KeyAbsent("unused"): 0 tests reach it, and 0 were tried
ok        view/view.go:5: absent("tested"): TestWrite fails
UNNOTICED view/view.go:5: absent("untested"): 1 tests reach it, and 1 were tried
ok        view/view.go:5: f.Sync(): TestWrite fails
`
	var out strings.Builder
	err := run(t.Context(), options{packages: []string{"./..."}, effort: time.Minute}, &out)
	if out.String() != want || err == nil || !strings.Contains(err.Error(), "2 of 4") {
		t.Errorf("the error is %v, and the report:\n%s", err, &out)
	}
}
