package amqptype

import (
	"fmt"
	"math/big"
	"strconv"
)

// decimalFormats has the bits and the bias of the exponent of IEEE 754's decimals, by their bytes.
var decimalFormats = map[int]struct {
	exponentBits uint
	bias         int64
}{4: {8, 101}, 8: {10, 398}, 16: {14, 6176}}

// Decimal returns the nearest float to a finite decimal of any size.
func (v Value) Decimal() (f float64, ok bool) {
	if v.Kind() != Decimal || v.body[0]&0x78 == 0x78 { // these bits mark infinity and NaN
		return 0, false
	}
	format, bits := decimalFormats[len(v.body)], new(big.Int).SetBytes(v.body)
	field := func(from, size uint) *big.Int {
		n := new(big.Int).Rsh(bits, from)
		return n.Mod(n, new(big.Int).Lsh(big.NewInt(1), size))
	}
	// If the two bits behind the sign are set, they stand for a coefficient that begins with 100.
	size, isLarge := uint(8*len(v.body))-1-format.exponentBits, v.body[0]&0x60 == 0x60
	if isLarge {
		size -= 2
	}
	coefficient, exponent := field(0, size), field(size, format.exponentBits).Int64()-format.bias
	if isLarge {
		coefficient.SetBit(coefficient, int(size)+2, 1)
	}
	if v.body[0]&0x80 != 0 {
		coefficient.Neg(coefficient)
	}
	f, _ = strconv.ParseFloat(fmt.Sprintf("%ve%d", coefficient, exponent), 64) // too large gives infinity
	return f, true
}
