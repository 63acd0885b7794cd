package roster

import (
	"bytes"
	"errors"
	"maps"
	"runtime"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
)

// entry makes a chunk as it is read from the stream.
func entry(t testing.TB, k Kind, writer string, epoch, number, incarnation uint64, body []byte) Chunk {
	t.Helper()
	b := append(BeginChunk(nil, k, writer, epoch, incarnation), body...)
	FinishChunk(b, number)
	c, err := ParseChunk(b)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestOnlyTheNextChunkOfALiveEpochCounts(t *testing.T) {
	t.Parallel()
	r := New()
	sequence := uint64(0)
	for _, step := range []struct {
		what               string
		k                  Kind
		writer             string
		epoch, number, inc uint64
		body               []byte
		want               verdict
	}{
		{"data of one who never joined", KindData, "a", 1, 1, 7, nil, Expired},
		{"a join that skips an epoch", KindJoin, "a", 2, 1, 7, []byte("{}"), Expired},
		{"a joins", KindJoin, "a", 1, 1, 7, []byte("{}"), Accepted},
		{"the same join again", KindJoin, "a", 1, 1, 7, []byte("{}"), Repeated},
		{"another process that wants the epoch too", KindJoin, "a", 1, 1, 8, []byte("{}"), Expired},
		{"data of that process", KindData, "a", 1, 2, 8, nil, Expired},
		{"a gap", KindData, "a", 1, 3, 7, nil, Early},
		{"the next", KindData, "a", 1, 2, 7, nil, Accepted},
		{"the next again", KindData, "a", 1, 2, 7, nil, Repeated},
		{"b joins", KindJoin, "b", 1, 1, 9, []byte("{}"), Accepted},
		{"b declares a gone, but of another epoch", KindGone, "b", 1, 2, 9, AppendAbout(nil, "a", 5), Accepted},
		{"a goes on", KindData, "a", 1, 3, 7, nil, Accepted},
		{"b forgets a, which lives", KindForget, "b", 1, 3, 9, AppendAbout(nil, "a", 1), Accepted},
		{"a goes on", KindData, "a", 1, 4, 7, nil, Accepted},
		{"b declares a gone", KindGone, "b", 1, 4, 9, AppendAbout(nil, "a", 1), Accepted},
		{"a does not know yet", KindData, "a", 1, 5, 7, nil, Expired},
		{"a comes back", KindJoin, "a", 2, 1, 7, []byte("{}"), Accepted},
		{"what was on its way from before", KindData, "a", 1, 5, 7, nil, Expired},
		{"a goes on", KindData, "a", 2, 2, 7, nil, Accepted},
		{"a leaves", KindLeave, "a", 2, 3, 7, AppendAbout(nil, "a", 2), Accepted},
		{"and has left", KindData, "a", 2, 4, 7, nil, Expired},
		{"b forgets it", KindForget, "b", 1, 5, 9, AppendAbout(nil, "a", 2), Accepted},
		{"its epochs go on counting", KindJoin, "a", 1, 1, 10, []byte("{}"), Expired},
		{"its epochs go on counting", KindJoin, "a", 3, 1, 10, []byte("{}"), Accepted},
	} {
		c := entry(t, step.k, step.writer, step.epoch, step.number, step.inc, step.body)
		sequence++
		got := r.Judge(&c)
		if got != step.want {
			t.Fatalf("%s: %s, want %s", step.what, got, step.want)
		}
		if got == Accepted {
			if _, _, err := r.Take(&c, sequence); err != nil {
				t.Fatalf("%s: %v", step.what, err)
			}
		}
	}
	if ms := r.live(); len(ms) != 2 || ms[0].Name != "a" || ms[0].Epoch != 3 || ms[1].Name != "b" {
		t.Errorf("live are %+v", ms)
	}
	if a, b := r.Members["a"].ID, r.Members["b"].ID; a == b || a == 0 || b == 0 {
		t.Errorf("the numbers are %d and %d", a, b)
	}
}

func TestMembersKeepTheirNumbers(t *testing.T) {
	t.Parallel()
	r := New()
	join := func(name string, epoch uint64, description string) int32 {
		c := entry(t, KindJoin, name, epoch, 1, epoch, []byte(description))
		if v := r.Judge(&c); v != Accepted {
			t.Fatalf("%s is %s", name, v)
		}
		if _, _, err := r.Take(&c, epoch); err != nil {
			t.Fatal(err)
		}
		return r.Members[name].ID
	}
	for _, x := range []struct {
		name        string
		epoch       uint64
		description string
		want        int32
	}{
		{"a", 1, "{}", 1}, {"b", 1, "{}", 2}, {"a", 2, "{}", 1}, {"c", 1, `{"id":7}`, 7}, {"d", 1, `{"id":7}`, 3}, {"e", 1, `{"id":2}`, 4}, {"c", 2, `{"id":7}`, 7},
	} {
		if got := join(x.name, x.epoch, x.description); got != x.want {
			t.Errorf("%s in epoch %d has number %d, want %d", x.name, x.epoch, got, x.want)
		}
	}
}

func TestALostDiskLeavesItsServerToBeRemoved(t *testing.T) {
	t.Parallel()
	r := New()
	for i, server := range []string{"a-1", "a-1", "a-2"} {
		c := entry(t, KindJoin, "a", uint64(i+1), 1, 1, []byte(`{"server":"`+server+`"}`))
		ops, _, err := r.Take(&c, uint64(i+1))
		if err != nil {
			t.Fatal(err)
		}
		if want := 2; i == 2 {
			want++
			if len(ops) != want {
				t.Errorf("%d operations, want %d: the old server's name is noted", len(ops), want)
			}
		} else if len(ops) != want {
			t.Errorf("%d operations, want %d", len(ops), want)
		}
	}
}

func TestChunkReadsAsWritten(t *testing.T) {
	t.Parallel()
	c := entry(t, KindPart, "node-1", 3, 4, 5, []byte("piece"))
	if c.Kind != KindPart || c.Writer != "node-1" || c.Epoch != 3 || c.Number != 4 || c.Incarnation != 5 || string(c.Body) != "piece" {
		t.Errorf("read %+v", c)
	}
}

func TestEveryDamagedBitOfAChunkIsFound(t *testing.T) {
	t.Parallel()
	good := append(BeginChunk(nil, KindData, "n", 1, 2), "\x05hello\x01x"...)
	FinishChunk(good, 9)
	for i := range good {
		for bit := range 8 {
			b := bytes.Clone(good)
			b[i] ^= 1 << bit
			if c, err := ParseChunk(b); !errors.Is(err, ErrBadChunk) {
				t.Fatalf("bit %d of byte %d: read %+v, %v", bit, i, c, err)
			}
		}
		if i > 0 {
			if _, err := ParseChunk(good[:i]); err == nil {
				t.Fatalf("%d of %d bytes are read as a chunk", i, len(good))
			}
		}
	}
}

func TestUnknownVersionsAreRefused(t *testing.T) {
	t.Parallel()
	b := BeginChunk(nil, KindData, "n", 1, 2)
	b[0] = chunkVersion + 1
	FinishChunk(b, 1)
	var v *VersionError
	if _, err := ParseChunk(b); !errors.As(err, &v) || v.Got != chunkVersion+1 {
		t.Errorf("a chunk of version %d: %v", chunkVersion+1, err)
	}
	b = BeginChunk(nil, kindNamed+1, "n", 1, 2)
	FinishChunk(b, 1)
	if _, err := ParseChunk(b); !errors.As(err, &v) {
		t.Errorf("an unknown kind of chunk: %v", err)
	}
	w := (&Writer{Epoch: 1}).Encode()
	w[0]++
	if _, err := ParseWriter(w); !errors.As(err, &v) {
		t.Errorf("an unknown version of a writer's place: %v", err)
	}
}

// FuzzChunk holds that no bytes make reading a chunk, or taking it in, fail in another way than by
// an error.
func FuzzChunk(f *testing.F) {
	for k := KindData; k <= KindForget; k++ {
		b := append(BeginChunk(nil, k, "n", 1, 2), "\x01x\x02yy and more"...)
		FinishChunk(b, 1)
		f.Add(b[8:], uint8(k))
	}
	f.Fuzz(func(t *testing.T, rest []byte, k uint8) {
		b := append([]byte{chunkVersion, k, 1, 0, 0, 0, 0, 0}, rest...)
		if len(b) < ChunkHeader {
			return
		}
		sealAnyway(b)
		c, err := ParseChunk(b)
		if err != nil {
			return
		}
		r := New()
		r.Writers[c.Writer] = &Writer{Epoch: c.Epoch, Number: c.Number - 1, Incarnation: c.Incarnation, Live: true}
		if r.Judge(&c) == Accepted {
			r.Take(&c, 1) // any error will do
			c.Proposals(func(int, int, []byte) error { return logstore.ErrClosed })
		}
	})
}

// sealAnyway makes the checksum right, so that what is behind it is reached.
func sealAnyway(b []byte) {
	number := uint64(0)
	for i := range 8 {
		number |= uint64(b[16+i]) << (8 * i)
	}
	FinishChunk(b, number)
}

// live returns the members whose epoch goes on, by name.
func (r *Roster) live() (ms []Member) {
	for _, name := range slices.Sorted(maps.Keys(r.Members)) {
		if m := r.Members[name]; m.Live {
			ms = append(ms, m)
		}
	}
	return ms
}

// The test is not parallel, because it counts what the whole process allocates.
func TestTheLastPieceCopiesItsProposalOnce(t *testing.T) {
	const count, size = 16, 512 << 10
	r, chunks := New(), []Chunk{entry(t, KindJoin, "a", 1, 1, 7, []byte("{}"))}
	var want []byte
	for i := range count {
		k, piece := KindPart, bytes.Repeat([]byte{byte(i)}, size)
		if i == count-1 {
			k = KindLast
		}
		chunks, want = append(chunks, entry(t, k, "a", 1, uint64(i+2), 7, piece)), append(want, piece...)
	}
	var before, after runtime.MemStats
	var whole []byte
	runtime.ReadMemStats(&before)
	for i := range chunks {
		var err error
		if _, whole, err = r.Take(&chunks[i], uint64(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; !bytes.Equal(whole, want) || allocated > count*size*3/2 {
		t.Errorf("a proposal of %d bytes comes as %d, for which %d were allocated", len(want), len(whole), allocated)
	}
}
