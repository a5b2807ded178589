package staging

import (
	"encoding/binary"
	"math/bits"
)

// sipHash13 returns SipHash-1-3 of data, with a key whose second half is zero. Python 3.11 and later hash sources with it.
// See Aumasson and Bernstein, "SipHash: a fast short-input PRF".
func sipHash13(key uint64, data []byte) uint64 {
	v := [4]uint64{key ^ 0x736f6d6570736575, 0x646f72616e646f6d, key ^ 0x6c7967656e657261, 0x7465646279746573}
	round := func() {
		v[0] += v[1]
		v[2] += v[3]
		v[1] = bits.RotateLeft64(v[1], 13) ^ v[0]
		v[3] = bits.RotateLeft64(v[3], 16) ^ v[2]
		v[0] = bits.RotateLeft64(v[0], 32) + v[3]
		v[2] += v[1]
		v[1] = bits.RotateLeft64(v[1], 17) ^ v[2]
		v[3] = bits.RotateLeft64(v[3], 21) ^ v[0]
		v[2] = bits.RotateLeft64(v[2], 32)
	}
	absorb := func(word []byte) {
		m := binary.LittleEndian.Uint64(word)
		v[3] ^= m
		round()
		v[0] ^= m
	}

	last := [8]byte{7: byte(len(data))}
	for ; len(data) >= len(last); data = data[len(last):] {
		absorb(data)
	}
	copy(last[:], data)
	absorb(last[:])

	v[2] ^= 0xff
	for range 3 {
		round()
	}
	return v[0] ^ v[1] ^ v[2] ^ v[3]
}
