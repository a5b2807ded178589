package gossipsim

import (
	"encoding/binary"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// sign returns a simulated signature: a keyed hash, padded to the size of a real signature.
func (n *node) sign(signed []byte) []byte {
	b := make([]byte, wire.SignatureSize)
	binary.BigEndian.PutUint64(b, hash(n.key, signed))
	return b
}

// verifier checks simulated signatures, using the keys of all nodes.
type verifier struct{ w *World }

func (v verifier) Verify(c *wire.Card, signed []byte) bool {
	n := v.w.byID[c.ID]
	return n != nil && binary.BigEndian.Uint64(c.Signature) == hash(n.key, signed)
}

// hash returns a fast, non-cryptographic keyed hash of b.
func hash(key uint64, b []byte) uint64 {
	h := key ^ uint64(len(b))
	for ; len(b) >= 8; b = b[8:] {
		h = (h ^ binary.LittleEndian.Uint64(b)) * 0xbf58476d1ce4e5b9
		h ^= h >> 29
	}
	for _, c := range b {
		h = (h ^ uint64(c)) * 0x94d049bb133111eb
		h ^= h >> 29
	}
	return h
}
