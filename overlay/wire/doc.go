// Package wire defines the messages that nodes exchange, and the identities in them. Each protocol
// has its own file.
//
// A decoded message is always within its limits. [Decode] checks every length, count and number
// before it returns the message. It rejects unknown kinds and fields, and never panics on hostile
// input.
//
// A message is sent as a frame: a big-endian uint32 with the length of the rest, one byte for the
// [Kind], and a CBOR map (RFC 8949) with small integer keys. The encoding is deterministic, so
// tests can compare it with golden bytes and a [Manifest] can be hashed.
//
// The package is pure. It is the only one that imports a CBOR library.
package wire
