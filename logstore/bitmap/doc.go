// Package bitmap converts between runs of numbers and the portable form of 64-bit Roaring bitmaps
// (docs/internals/log-format.md).
//
// The Roaring library allocates a container for each 65,536 numbers of a run, and trusts its input.
// This package checks its input, and needs no memory for a run other than the encoded bytes.
package bitmap
