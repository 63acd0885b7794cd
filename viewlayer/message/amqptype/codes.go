package amqptype

// Kind is a value's type, regardless of its encoding.
type Kind uint8

// The kinds. Decimal stands for the decimals of all three widths.
const (
	Null Kind = iota + 1
	Bool
	Ubyte
	Ushort
	Uint
	Ulong
	Byte
	Short
	Int
	Long
	Float
	Double
	Decimal
	Char
	Timestamp
	UUID
	Binary
	String
	Symbol
	List
	Map
	Array
)

// String returns the type's name in the specification.
func (k Kind) String() string {
	return [...]string{
		"unknown", "null", "boolean", "ubyte", "ushort", "uint", "ulong", "byte", "short", "int", "long", "float", "double",
		"decimal", "char", "timestamp", "uuid", "binary", "string", "symbol", "list", "map", "array",
	}[k]
}

// The format codes. The upper four bits of a code say how many bytes follow it.
const (
	codeDescribed  = 0x00
	codeNull       = 0x40
	codeTrue       = 0x41
	codeFalse      = 0x42
	codeUint0      = 0x43
	codeUlong0     = 0x44
	codeList0      = 0x45
	codeUbyte      = 0x50
	codeByte       = 0x51
	codeUint8      = 0x52
	codeUlong8     = 0x53
	codeInt8       = 0x54
	codeLong8      = 0x55
	codeBool       = 0x56
	codeUshort     = 0x60
	codeShort      = 0x61
	codeUint       = 0x70
	codeInt        = 0x71
	codeFloat      = 0x72
	codeChar       = 0x73
	codeDecimal32  = 0x74
	codeUlong      = 0x80
	codeLong       = 0x81
	codeDouble     = 0x82
	codeTimestamp  = 0x83
	codeDecimal64  = 0x84
	codeDecimal128 = 0x94
	codeUUID       = 0x98
	codeBinary     = 0xa0
	codeString     = 0xa1
	codeSymbol     = 0xa3
	codeList       = 0xc0
	codeMap        = 0xc1
	codeArray      = 0xe0

	// wide is added to the codes from codeBinary on for sizes and counts of four bytes.
	wide = 0x10
)

// kinds is 0 for the codes that the specification does not define.
var kinds = [256]Kind{
	codeNull: Null, codeTrue: Bool, codeFalse: Bool, codeBool: Bool,
	codeUbyte: Ubyte, codeUshort: Ushort,
	codeUint0: Uint, codeUint8: Uint, codeUint: Uint,
	codeUlong0: Ulong, codeUlong8: Ulong, codeUlong: Ulong,
	codeByte: Byte, codeShort: Short, codeInt8: Int, codeInt: Int, codeLong8: Long, codeLong: Long,
	codeFloat: Float, codeDouble: Double,
	codeDecimal32: Decimal, codeDecimal64: Decimal, codeDecimal128: Decimal,
	codeChar: Char, codeTimestamp: Timestamp, codeUUID: UUID,
	codeBinary: Binary, codeBinary + wide: Binary,
	codeString: String, codeString + wide: String,
	codeSymbol: Symbol, codeSymbol + wide: Symbol,
	codeList0: List, codeList: List, codeList + wide: List,
	codeMap: Map, codeMap + wide: Map,
	codeArray: Array, codeArray + wide: Array,
}

// width returns the bytes of a fixed-width value, or else those of its size.
func width(code byte) int {
	return int([16]uint8{0x5: 1, 0x6: 2, 0x7: 4, 0x8: 8, 0x9: 16, 0xa: 1, 0xb: 4, 0xc: 1, 0xd: 4, 0xe: 1, 0xf: 4}[code>>4])
}

func isSized(code byte) bool { return code >= codeBinary }

// bigEndian returns the unsigned number in up to eight bytes.
func bigEndian(b []byte) (n uint64) {
	for _, c := range b {
		n = n<<8 | uint64(c)
	}
	return n
}
