package faults

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// sicknesses are the faults that leave a node running.
var sicknesses = []string{"hang", "freeze", "slow", "starve", "thin", "sever", "decay"}

// Each sickness befalls a node once. The clients and the checks are those of the chaos test.
func TestSickNodesLoseNothing(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	sim.Only(t, seed.Of(t))
	r := seed.Rand(t)
	chaosRun(t, r, drawSickScript(r))
}

func drawSickScript(r *rand.Rand) (s script) {
	at := time.Second
	for _, i := range r.Perm(len(sicknesses)) {
		f := fault{at: at, kind: sicknesses[i], who: []string{"leader", "order", "other"}[r.IntN(3)]}
		k := faultKinds[f.kind]
		f.hold = (k.least + time.Duration(r.Int64N(int64(k.most-k.least)))).Round(10 * time.Millisecond)
		switch f.kind {
		case "hang", "freeze", "decay":
			f.alone = true
		case "sever":
			f.hold *= 3 // long enough for a node to be declared gone several times
		case "slow", "starve":
			if r.IntN(2) == 0 { // a slow day: the two other nodes get the same fault
				s = append(s, f, f)
			}
		}
		s = append(s, f)
		at += f.hold + time.Duration(500+r.IntN(3000))*time.Millisecond
	}
	return s
}

// A bit flips in each kind of file in turn. The next node's turn shows that the last one has
// healed.
func TestSickFilesHeal(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	sim.Test(t)
	const kindsOfFiles = 28 // or a few less
	var s script
	for i := range kindsOfFiles {
		who := []string{"n1", "n2", "n3"}[i%3]
		s = append(s, fault{at: time.Duration(2+i) * time.Second, hold: 100 * time.Millisecond, kind: "decay", who: who, alone: true})
	}
	chaosRun(t, seed.Rand(t), s)
}

// decay ends a node, and flips a bit of its files before or after that. Some files exist only
// after a clean shutdown.
func decay(w *chaosWorld, b *harness.Broker) error {
	r := w.fork()
	switch r.IntN(3) {
	case 0:
		return errors.Join(b.Stop(), w.flipInAnyFile(b, r))
	case 1:
		return errors.Join(b.Kill(), w.flipInAnyFile(b, r))
	}
	err := w.flipInAnyFile(b, r)
	w.pause(w.t.Context(), time.Second)
	return errors.Join(err, b.Kill())
}

// varying matches the parts of a path that differ between files of one kind.
var varying = regexp.MustCompile(`S-R\w+-\w+|[^/]+(\.(?:seg|ckpt|blk|body|link))$|[0-9]+`)

// filesByKind returns the files of a data directory that have content and may be read again.
func filesByKind(dir string) map[string][]string {
	kinds := map[string][]string{}
	fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || strings.HasPrefix(name, "aside-") || name == "order/reserve" {
			return nil // a running node removes files
		}
		if info, err := e.Info(); err == nil && info.Size() > 0 {
			kind := varying.ReplaceAllString(name, "*$1")
			kinds[kind] = append(kinds[kind], name)
		}
		return nil
	})
	return kinds
}

// flipInAnyFile flips a bit in a file of the kind that has been hit least often.
func (w *chaosWorld) flipInAnyFile(b *harness.Broker, r *rand.Rand) error {
	files := filesByKind(b.Dir)
	kinds := slices.Sorted(maps.Keys(files))
	if len(kinds) == 0 {
		return errors.New("the node has no files")
	}
	r.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	w.faulty.mu.Lock()
	kind := slices.MinFunc(kinds, func(a, b string) int { return w.decayed[a] - w.decayed[b] })
	w.decayed[kind]++
	w.flipped = true
	w.faulty.mu.Unlock()
	name := files[kind][r.IntN(len(files[kind]))]
	path := filepath.Join(b.Dir, name)
	content, err := os.ReadFile(path)
	if err == nil && len(content) > 0 {
		used := max(len(bytes.TrimRight(content, "\x00")), 1)
		at, bit := r.IntN(used), r.IntN(8)
		w.t.Logf("%s: bit %d of byte %d of %d in %s is flipped (%d kinds of files)", b.Name, bit, at, used, name, len(kinds))
		err = overwrite(path, at, content[at]^1<<bit)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the node has removed the file meanwhile
	}
	return err
}

func overwrite(path string, at int, b byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{b}, int64(at))
	return errors.Join(err, f.Close())
}
