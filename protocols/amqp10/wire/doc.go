// Package wire encodes and decodes the frames of AMQP 1.0: performatives, SASL frames, termini,
// outcomes and errors. Package amqptype has the type system, and package message the sections of a
// message.
//
// It promises:
//
//   - No input makes it panic, or allocate more than a small multiple of the frame.
//   - Transfer, Flow and Disposition are decoded and encoded without allocating, unless they carry
//     an error.
//   - Decoding fills in the specification's defaults, and fails if a mandatory field is missing.
//
// It knows nothing of the state of a connection. Start with frame.go.
package wire
