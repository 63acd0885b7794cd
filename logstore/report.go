package logstore

import "fmt"

// Report is what Check found in the directory of a log.
type Report struct {
	// The segment files of the log, and their contents. A segment is unsealed if the process that
	// wrote it did not shut down cleanly.
	Segments     int   `json:"segments"`
	Sealed       int   `json:"sealed"`
	Unsealed     int   `json:"unsealed"`
	SegmentBytes int64 `json:"segment_bytes"`
	Entries      int64 `json:"entries"`
	Batches      int64 `json:"batches"`
	Records      int64 `json:"records"`
	// Format is the highest format version of the segment files.
	Format int `json:"format"`
	// Segment files that the next start removes: prepared and not used yet, or replaced by others.
	Unused   int `json:"unused"`
	Replaced int `json:"replaced"`

	Checkpoints []CheckpointReport `json:"checkpoints"` // ascending

	// The state after replaying the log.
	LastSeq  uint64 `json:"last_seq"`
	Hash     uint64 `json:"hash,string"` // as Store.Hash gives it
	Shards   int    `json:"shards"`
	Keys     int    `json:"keys"`
	KeyBytes int64  `json:"key_bytes"` // keys and values

	// LiveRecords counts undeleted offsets, and DeadRecords counts deleted ones that still occupy
	// disk space. The byte totals prorate partly deleted batches. A shared batch counts once per
	// shard in the batch and record totals, but only once in the byte totals.
	LiveRecords int64         `json:"live_records"`
	DeadRecords int64         `json:"dead_records"`
	LiveBytes   int64         `json:"live_bytes"`
	DeadBytes   int64         `json:"dead_bytes"`
	Largest     []ShardReport `json:"largest"` // the shards with the most live records, most first
	// BucketRecords counts the live records that are only in the bucket.
	BucketRecords int64 `json:"bucket_records"`

	// Notes are findings that may be of interest, and are not damage.
	Notes []string `json:"notes"`
	// Problems lists the first maxProblems instances of damage. ProblemCount is the total.
	Problems     []Problem `json:"problems"`
	ProblemCount int       `json:"problem_count"`
}

// maxProblems limits the problems and notes in a report to a readable number.
const maxProblems = 1000

// newReport returns an empty report; its lists are empty in JSON too, and not null.
func newReport() *Report {
	return &Report{Format: 1, Checkpoints: []CheckpointReport{}, Largest: []ShardReport{}, Notes: []string{}, Problems: []Problem{}}
}

// OK reports whether the log is undamaged.
func (r *Report) OK() bool { return r.ProblemCount == 0 }

// Problem describes damage at one location in the log.
type Problem struct {
	File string `json:"file"`
	Pos  int64  `json:"pos"` // file position; 0 if the whole file is affected
	What string `json:"what"`
}

func (p Problem) String() string {
	if p.Pos == 0 {
		return p.File + ": " + p.What
	}
	return fmt.Sprintf("%s, position %d: %s", p.File, p.Pos, p.What)
}

// CheckpointReport is one checkpoint file.
type CheckpointReport struct {
	Name  string `json:"name"`
	Seq   uint64 `json:"seq"` // last transaction included
	Bytes int64  `json:"bytes"`
	Good  bool   `json:"good"`
}

// ShardReport is one of the largest shards.
type ShardReport struct {
	Shard Shard  `json:"shard"`
	Key   string `json:"key"` // the key that refers to the shard, if any
	First int64  `json:"first"`
	Next  int64  `json:"next"`
	Live  int64  `json:"live"`
}

func (r *Report) note(format string, args ...any) {
	if len(r.Notes) < maxProblems {
		r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
	}
}

func (r *Report) problem(file string, pos int64, format string, args ...any) {
	r.ProblemCount++
	if len(r.Problems) < maxProblems {
		r.Problems = append(r.Problems, Problem{file, pos, fmt.Sprintf(format, args...)})
	}
}
