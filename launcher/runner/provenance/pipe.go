package provenance

import (
	"crypto/sha256"
	"fmt"
	"hash"

	"github.com/zeebo/blake3"
)

// A PipeDigest computes the digest of a piped input while that is read. As for files, only an input of up to [maxRead]
// bytes gets a SHA-256. The rest of a larger one is hashed with BLAKE3, which is several times as fast.
type PipeDigest struct {
	size       int64
	head, rest hash.Hash
}

// NewPipeDigest returns the digest of an empty input.
func NewPipeDigest() *PipeDigest { return &PipeDigest{head: sha256.New(), rest: blake3.New()} }

// Write adds the next bytes of the input. It never fails.
func (d *PipeDigest) Write(p []byte) (int, error) {
	inHead := min(int64(len(p)), max(0, maxRead-d.size))
	d.head.Write(p[:inHead])
	d.rest.Write(p[inHead:])
	d.size += int64(len(p))
	return len(p), nil
}

// String returns the digest in the form of record.OtherInput.
func (d *PipeDigest) String() string {
	head := d.head.Sum(nil)
	if d.size <= maxRead {
		return fmt.Sprintf("sha256:%x", head)
	}
	return fmt.Sprintf("zorilla:%x", blake3.Sum256(d.rest.Sum(head)))
}
