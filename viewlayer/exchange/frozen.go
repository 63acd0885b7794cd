package exchange

import (
	"unsafe"

	"github.com/tidwall/btree"
)

// frozen is an immutable ordered map. with and without return a new map in logarithmic time. Any
// goroutine may read a map while one goroutine derives others from it. The zero value is empty.
type frozen[V any] struct{ tree *btree.Map[string, V] }

// frozenDegree is small because each change copies one node on each level of the tree.
const frozenDegree = 8

func (f frozen[V]) len() int {
	if f.tree == nil {
		return 0
	}
	return f.tree.Len()
}

// get returns a key's value, or the zero value.
func (f frozen[V]) get(key string) (v V) {
	if f.tree != nil {
		v, _ = f.tree.Get(key)
	}
	return v
}

// at returns the i-th value in the order of the keys.
func (f frozen[V]) at(i int) V {
	_, v, _ := f.tree.GetAt(i)
	return v
}

// all iterates in the order of the keys.
func (f frozen[V]) all(yield func(string, V) bool) {
	if f.tree != nil {
		f.tree.Scan(yield)
	}
}

func (f frozen[V]) with(key string, v V) frozen[V] {
	if f.tree == nil {
		f.tree = btree.NewMap[string, V](frozenDegree)
	} else {
		f.tree = f.tree.Copy()
	}
	f.tree.Set(key, v)
	return f
}

func (f frozen[V]) without(key string) frozen[V] {
	if f.tree == nil {
		return f
	}
	f.tree = f.tree.Copy()
	f.tree.Delete(key)
	if f.tree.Len() == 0 {
		f.tree = nil
	}
	return f
}

// borrow returns bytes as a string without copying them, for a lookup that does not keep it.
func borrow(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
