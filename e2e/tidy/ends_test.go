package tidy

import (
	"fmt"
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// removal says of a place that deletes records where their ends are counted, or why they are none.
type removal struct {
	countedIn string // functions of the same package, each of which must count ends
	noEnd     string
}

// removals has every place outside the log that deletes records, other than those of the index
// topic. A place is a function, or a file that deletes only from the broker's own shards.
var removals = map[string]removal{
	"viewlayer/queue/settle.go plan":                 {countedIn: "done"},
	"viewlayer/queue/take.go commitTake":             {countedIn: "deliverTake"},
	"viewlayer/queue/expiry_ttl.go proposeTake":      {countedIn: "proposeTake"},
	"viewlayer/queue/delete_withdraw.go withdraw":    {countedIn: "step tryDrop expireSome"},
	"viewlayer/queue/delete_purge.go purgeFresh":     {countedIn: "purge"},
	"viewlayer/queue/delete_purge.go purgeRecords":   {countedIn: "purge"},
	"viewlayer/queue/settle_retrier.go purgeRetries": {countedIn: "purge"},
	"viewlayer/queue/stream_feed.go trimFeed":        {countedIn: "trimFeed"},
	"viewlayer/topic/catalog.go DeleteWith":          {countedIn: "DeleteWith"},
	"viewlayer/delay/namespace.go deleteOf":          {countedIn: "deleteOf"},
	"viewlayer/topic/removal.go trim":                {countedIn: "trim"},
	"viewlayer/topic/removal.go RemoveRange":         {countedIn: "RemoveRange"},
	"viewlayer/topic/sweep.go compact":               {countedIn: "compact"},
	"viewlayer/queue/settle_sweep.go deleteSettled":  {noEnd: "the messages ended when they were settled"},
	"viewlayer/queue/settle_retrier.go tend":         {noEnd: "the shard is empty, or its queue is deleted"},
	"viewlayer/queue/settle_retrier.go removal":      {noEnd: "the records only point to messages"},
	"viewlayer/queue/delete_generation.go advance":   {noEnd: "the retries only point to messages"},
	"viewlayer/queue/declare_sorting.go replace":     {noEnd: "the messages move on"},
	"viewlayer/queue/deadletter_parked.go":           {noEnd: "the messages ended when they were parked"},
	"viewlayer/queue/share_dead.go":                  {noEnd: "the records only point to messages"},
	"viewlayer/delay/step.go":                        {noEnd: "the messages move on"},
	"viewlayer/internal/partition/forget.go":         {noEnd: "the caller of Compact is a place of its own"},
	"viewlayer/internal/partition/gaps.go":           {noEnd: "the offsets never had a record"},
	"viewlayer/group/mirror.go":                      {noEnd: "the records are copies of committed offsets"},
	"viewlayer/publish/imported.go":                  {noEnd: "the offsets had no record at the source"},
	"viewlayer/session/retained.go":                  {noEnd: "a retained message is a copy"},
	"viewlayer/session/namespace.go":                 {noEnd: "a retained message is a copy"},
	"viewlayer/transaction/ending.go":                {noEnd: "the records were aborted"},
}

// deletesRecords reports whether a call deletes records of a shard other than the index topic's.
func deletesRecords(call *ast.CallExpr) bool {
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || len(call.Args) == 0 {
		return false
	}
	if shard, ok := call.Args[0].(*ast.SelectorExpr); ok && shard.Sel.Name == "index" {
		return false
	}
	name := f.Sel.Name
	if x, ok := f.X.(*ast.Ident); ok && (x.Name == "logstore" || x.Name == "partition") {
		return slices.Contains([]string{"Delete", "TrimBefore", "DropShard", "Compact"}, name)
	}
	return name == "Retain" || strings.HasPrefix(name, "CompactKeys")
}

// countsEnds reports whether a call is topic.Topic.End, or one of the two ways to it in package
// queue.
func countsEnds(call *ast.CallExpr) bool {
	const endArguments = 3
	f, ok := call.Fun.(*ast.SelectorExpr)
	return ok && (strings.EqualFold(f.Sel.Name, "End") && len(call.Args) == endArguments || f.Sel.Name == "committed")
}

func hasCall(n ast.Node, matches func(*ast.CallExpr) bool) bool {
	for n := range ast.Preorder(n) {
		if call, ok := n.(*ast.CallExpr); ok && matches(call) {
			return true
		}
	}
	return false
}

// silentEnds finds the places that delete records although nothing counts their ends.
func silentEnds(s *source, known map[string]removal) (found []string) {
	used, counting := map[string]bool{}, map[string]bool{}
	for _, f := range s.files {
		if f.isTest || !belowAny(f.dir, []string{"viewlayer", "protocols", "gateway"}) {
			continue
		}
		for _, d := range f.syntax.Decls {
			place := f.name
			if fn, ok := d.(*ast.FuncDecl); ok {
				if hasCall(fn, countsEnds) {
					counting[f.dir+" "+fn.Name.Name] = true
				}
				if _, isWholeFile := known[place]; !isWholeFile {
					place += " " + fn.Name.Name
				}
			}
			if !hasCall(d, deletesRecords) {
				continue
			}
			if used[place] = true; known[place] == (removal{}) {
				found = append(found, place+" deletes records; count their ends with topic.Topic.End, and add a row to removals")
			}
		}
	}
	for place, r := range known {
		if !used[place] {
			found = append(found, place+" is in removals, and deletes no records")
		}
		for counter := range strings.FieldsSeq(r.countedIn) {
			if !counting[path.Dir(place)+" "+counter] {
				found = append(found, fmt.Sprintf("%s deletes records, and %s does not count their ends", place, counter))
			}
		}
	}
	slices.Sort(found)
	return found
}

func TestEveryEndHasAReason(t *testing.T) {
	checkTree(t, func(s *source) []string { return silentEnds(s, removals) })
}

func TestASilentEndIsFound(t *testing.T) {
	s, err := readSource(fstest.MapFS{"viewlayer/v/v.go": {Data: []byte(`package v
		func counted() { commit(logstore.Delete(sh)); t.End(why, how, 1) }
		func claims() { commit(logstore.Delete(v.index)) }
		func uncounted() { commit(logstore.DropShard(sh)) }
		func unlisted() { store.Retain(ctx, sh) }`)}})
	must(t, err)
	found := silentEnds(s, map[string]removal{
		"viewlayer/v/v.go counted": {countedIn: "counted"}, "viewlayer/v/v.go uncounted": {countedIn: "claims"},
	})
	if len(found) != 2 || !strings.Contains(found[0], "uncounted") || !strings.Contains(found[1], "unlisted") {
		t.Errorf("the check finds %q", found)
	}
}
