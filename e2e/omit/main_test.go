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
	"logstore/internal/machine/apply.go": {Data: []byte(`package machine
const CondKeyAbsent = 1
type Clause struct{ Key string; Kind, Shard, Offset int64 }
type Condition struct{ clause Clause }
type ConflictError struct{ What string }
func (c Clause) Condition() Condition { return Condition{c} }
func Check(present string, all []Condition) *ConflictError {
	for i := range all { if c := &all[i].clause; c.Key == present { return &ConflictError{c.Key} } }
	return nil
}
`)},
	"logstore/log.go": {Data: []byte(`package logstore
import "example/logstore/internal/machine"
type Condition = machine.Condition
type ConflictError = machine.ConflictError
func KeyAbsent(key string) Condition { return machine.Clause{Key: key}.Condition() }
var decoded = machine.Clause{Key: "nobody"}.Condition()
type File struct{ IsSynced bool }
func (f *File) Sync() error { f.IsSynced = true; return nil }
func Commit(present string, all ...Condition) *ConflictError { return machine.Check(present, all) }
`)},
	"logstore/sequencer.go": {Data: []byte(`package logstore
const nobodysKey = "-"
var exempt, other = KeyAbsent(nobodysKey), KeyAbsent("nobody")
`)},
	"view/view.go": {Data: []byte(`package view
import "example/logstore"
func absent(key string) logstore.Condition { return logstore.KeyAbsent(key) }
func write(f *logstore.File, present string) (*logstore.ConflictError, error) {
	return logstore.Commit(present, absent("tested"), absent("ignored"), absent("holds")), f.Sync()
}
`)},
	"view/view_test.go": {Data: []byte(`package view
import ("testing"; "example/logstore")
func TestWrite(t *testing.T) {
	var f logstore.File
	write(&f, "ignored")
	if conflict, _ := write(&f, "tested"); conflict == nil || !f.IsSynced { t.Fail() }
}
func TestBroken(t *testing.T) { write(new(logstore.File), "holds"); t.Fail() }
`)},
}

func TestOmissionsThatNoTestNoticesAreReported(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", module); err != nil {
		t.Fatal(err)
	}
	const want = `TestBroken of view fails or computes too long although nothing is left out, and does not count
ok        view/view.go:5: absent("tested"): TestWrite fails
UNNOTICED view/view.go:5: absent("ignored"): 1 tests could notice, and 1 were tried
UNNOTICED view/view.go:5: absent("holds"): 0 tests could notice, and 0 were tried
ok        view/view.go:5: f.Sync(): TestWrite fails
`
	var out strings.Builder
	err := run(t.Context(), options{packages: []string{"./view"}, effort: time.Minute, jobs: 1}, &out)
	if out.String() != want || err == nil || !strings.Contains(err.Error(), "2 of 4") {
		t.Errorf("the error is %v, and the report:\n%s", err, &out)
	}
}

func TestAListNamesTheSitesAndRunsNoTest(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", module); err != nil {
		t.Fatal(err)
	}
	const want = `logstore/sequencer.go:3: KeyAbsent("nobody")
view/view.go:5: absent("holds")
view/view.go:5: f.Sync()
`
	var out strings.Builder
	err := run(t.Context(), options{packages: []string{"./..."}, only: "nobody|holds|Sync", list: true}, &out)
	if out.String() != want || err != nil {
		t.Errorf("the error is %v, and the list:\n%s", err, &out)
	}
}
