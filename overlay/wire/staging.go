package wire

import (
	"bytes"
	"encoding/binary"
	"io"
)

// Kinds of the messages that transfer files and workers' output. The number 0x41 is no longer used.
const (
	KindWant     Kind = 0x40
	KindMissing  Kind = 0x42
	KindOutput   Kind = 0x43
	KindResume   Kind = 0x44
	KindReceived Kind = 0x45
)

// MaxWanted is how many blobs one [Want] can ask for.
const MaxWanted = 1024

// Want requests chunks by digest on a fetch stream. A manifest is requested in the same way, as a blob of
// up to [MaxManifest] bytes.
type Want struct {
	Job     JobID    `cbor:"1,keyasint"` // job that owns the files; a node serves them only to nodes that take part in that job
	Digests []Digest `cbor:"2,keyasint"`
	// Compress, in the first Want of a stream, requests all answers in blocks that may be compressed.
	Compress bool   `cbor:"3,keyasint,omitempty"`
	MaxSize  uint32 `cbor:"4,keyasint,omitempty"` // larger blobs are answered with [Missing]; 0 means no limit
}

// Kind implements [Message].
func (*Want) Kind() Kind { return KindWant }

// Validate implements [Message].
func (w *Want) Validate() error {
	if len(w.Digests) == 0 || len(w.Digests) > MaxWanted {
		return invalidf("number of requested digests is out of range: %d", len(w.Digests))
	}
	return nil
}

// blobFlag marks the header of a blob. Requested digests are answered in order, each with a [Missing]
// frame or a blob. Blobs are not framed, because a set may have millions. A blob's bytes follow a
// big-endian uint32 that holds their count with blobFlag set. No frame length has that bit set.
const blobFlag = 1 << 31

// WriteBlobHeader announces a blob of at most [MaxManifest] bytes.
func WriteBlobHeader(w io.Writer, size int) error {
	return binary.Write(w, binary.BigEndian, blobFlag|uint32(size))
}

// ReadAnswer reads the answer for one requested blob. It returns either the number of blob bytes that
// follow, or the [Missing] message.
func ReadAnswer(r io.Reader) (size uint32, missing *Missing, err error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	if n := binary.BigEndian.Uint32(head[:]); n&blobFlag != 0 {
		size = n &^ blobFlag
		if size > MaxManifest {
			return 0, nil, invalidf("blob of %d bytes is too large", size)
		}
		return size, nil, nil
	}
	missing, err = ReadAs[*Missing](io.MultiReader(bytes.NewReader(head[:]), r), 8<<10)
	return 0, missing, err
}

// Missing reports that the serving node cannot provide a requested chunk or manifest.
type Missing struct {
	Digest Digest `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Missing) Kind() Kind { return KindMissing }

// Validate implements [Message].
func (m *Missing) Validate() error { return checkText("reason", m.Reason, 1024) }

// Output starts the transfer of one worker's output on an output stream. The acceptor answers with
// [Resume]. Raw blocks follow, each a big-endian uint32 length and that many bytes (at most 256 KiB). A
// length of zero ends the output. The acceptor sends [Received] periodically.
type Output struct {
	Job     JobID  `cbor:"1,keyasint"`
	Rank    uint32 `cbor:"2,keyasint"`
	Attempt uint32 `cbor:"3,keyasint"`
	FD      uint8  `cbor:"4,keyasint"` // 1 standard output, 2 standard error

	// Acked is the number of bytes that a launcher has acknowledged. The sender no longer has them.
	Acked int64 `cbor:"5,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Output) Kind() Kind { return KindOutput }

// Validate implements [Message].
func (o *Output) Validate() error {
	if o.FD != 1 && o.FD != 2 {
		return invalidf("file descriptor %d is neither stdout nor stderr", o.FD)
	}
	if o.Acked < 0 {
		return invalidf("negative offset %d", o.Acked)
	}
	return nil
}

// Resume gives the offset from which the acceptor needs the output. Refused means that it needs no more,
// because a newer attempt has replaced this one.
type Resume struct {
	Offset  int64 `cbor:"1,keyasint"`
	Refused bool  `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Resume) Kind() Kind { return KindResume }

// Validate implements [Message].
func (r *Resume) Validate() error {
	if r.Offset < 0 {
		return invalidf("negative offset %d", r.Offset)
	}
	return nil
}

// Received reports that the launcher has stored a worker's output up to the byte in the Offset field. The
// pilot may discard that output.
type Received struct {
	Offset int64 `cbor:"1,keyasint"`
}

// Kind implements [Message].
func (*Received) Kind() Kind { return KindReceived }

// Validate implements [Message].
func (r *Received) Validate() error {
	if r.Offset < 0 {
		return invalidf("negative offset %d", r.Offset)
	}
	return nil
}
