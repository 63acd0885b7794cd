package stats

import "cmp"

// DiskFiles holds the bytes of the files in a node's data directory. Nodes exchange it as JSON.
type DiskFiles struct {
	Size   int64 // size of the file system; 0 if unknown
	IsFull bool  // a node without a disk alarm has run out of space

	Segments   int64 // including spare files and the space that open segments have reserved
	Reserves   int64
	Replicated int64
	SetAside   int64
	Other      int64

	Written    int64 // the part of Segments that holds entries of the log
	SealedLive int64 // the part of Written that is live and in sealed segments
	OpenMax    int64 // the size of an open segment
}

// DiskUse says what fills a file system, in bytes. With the free space, the parts add up to Size.
type DiskUse struct {
	Size       int64 `json:"size"`
	Topics     int64 `json:"topics"`
	Dead       int64 `json:"dead"`
	Replicated int64 `json:"replicated_log"`
	Reserves   int64 `json:"reserves"`
	SetAside   int64 `json:"set_aside"`
	Other      int64 `json:"other_files"`
	Outside    int64 `json:"outside"`
}

// Use breaks down a disk's usage, given its free space and the total size of the topics. That total
// counts a shared batch once per topic, and excludes indexes. It is therefore used only for the
// open segment, for which the log has no estimate of its own.
func (f *DiskFiles) Use(free, topics int64) *DiskUse {
	written := min(f.Written, f.Segments) // a file system may compress
	live := min(max(topics, f.SealedLive), f.SealedLive+f.OpenMax, written)
	return &DiskUse{
		Size: f.Size, Topics: live, Dead: written - live, Replicated: f.Replicated,
		Reserves: f.Reserves + f.Segments - written, SetAside: f.SetAside, Other: f.Other,
		Outside: max(f.Size-free-f.Segments-f.Reserves-f.Replicated-f.SetAside-f.Other, 0),
	}
}

// CompareFreeSpace orders nodes by how soon their disks block publishers. Unresponsive ones come
// last.
func CompareFreeSpace(a, b Report) int {
	rank := func(r Report) int {
		switch {
		case r.Err != nil:
			return 2
		case r.Node.Disk.Alarm:
			return 0
		}
		return 1
	}
	x, y := a.Node.Disk, b.Node.Disk
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(x.Free-x.Min, y.Free-y.Min), cmp.Compare(a.Name, b.Name))
}
