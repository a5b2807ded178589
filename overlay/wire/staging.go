package wire

import (
	"bytes"
	"encoding/binary"
	"io"
	"path"
)

// Kinds of the staging protocol. 0x41 is retired.
const (
	KindWant     Kind = 0x40
	KindMissing  Kind = 0x42
	KindOutput   Kind = 0x43
	KindResume   Kind = 0x44
	KindReceived Kind = 0x45
)

// MaxWanted is how many blobs one [Want] can ask for.
const MaxWanted = 1024

// Want asks for chunks, by digest, on a fetch stream. A manifest is asked for
// by its own digest: it is a blob like any other, up to [MaxManifest] bytes.
type Want struct {
	Job     JobID    `cbor:"1,keyasint"` // whose files; a holder serves a job's members only
	Digests []Digest `cbor:"2,keyasint"`
	// Compress, in the first want of a stream, asks for all answers in blocks that may be compressed.
	Compress bool   `cbor:"3,keyasint,omitempty"`
	Most     uint32 `cbor:"4,keyasint,omitempty"` // a blob of more bytes is answered with [Missing]; 0: no limit
}

// Kind implements [Message].
func (*Want) Kind() Kind { return KindWant }

// Validate implements [Message].
func (m *Want) Validate() error {
	if len(m.Digests) == 0 || len(m.Digests) > MaxWanted {
		return invalidf("want of %d digests", len(m.Digests))
	}
	return nil
}

// Wants are answered in their order, each by a [Missing] or by its blob. A blob is no frame, because a set may have
// millions: its bytes follow a big-endian uint32, which is their number with blobFlag set. No frame is that long.
const blobFlag = 1 << 31

// WriteBlobHeader announces a blob of at most [MaxManifest] bytes.
func WriteBlobHeader(w io.Writer, size int) error {
	return binary.Write(w, binary.BigEndian, blobFlag|uint32(size))
}

// ReadAnswer reads the answer to one wanted blob: the number of bytes that follow, or else why none do.
func ReadAnswer(r io.Reader) (size uint32, missing *Missing, err error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	if n := binary.BigEndian.Uint32(head[:]); n&blobFlag != 0 {
		size = n &^ blobFlag
		if size > MaxManifest {
			return 0, nil, invalidf("blob of %d bytes", size)
		}
		return size, nil, nil
	}
	missing, err = ReadAs[*Missing](io.MultiReader(bytes.NewReader(head[:]), r), 8<<10)
	return 0, missing, err
}

// Missing says that the holder cannot serve a wanted blob.
type Missing struct {
	Digest Digest `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Missing) Kind() Kind { return KindMissing }

// Validate implements [Message].
func (m *Missing) Validate() error { return checkText("reason", m.Reason, 1024) }

// Output opens one worker's output on an output stream. The acceptor answers
// with [Resume]; raw blocks follow, each a big-endian uint32 length and that
// many bytes (at most 256 KiB); length zero ends the output. The acceptor
// sends [Received] from time to time.
type Output struct {
	Job     JobID  `cbor:"1,keyasint"`
	Rank    uint32 `cbor:"2,keyasint"`
	Attempt uint32 `cbor:"3,keyasint"`
	FD      uint8  `cbor:"4,keyasint"` // 1 standard output, 2 standard error
}

// Kind implements [Message].
func (*Output) Kind() Kind { return KindOutput }

// Validate implements [Message].
func (m *Output) Validate() error {
	if m.FD != 1 && m.FD != 2 {
		return invalidf("output of descriptor %d", m.FD)
	}
	return nil
}

// Resume says from which byte on the acceptor wants the output. Refused means
// that it wants nothing more of it: a newer attempt counts.
type Resume struct {
	Offset  int64 `cbor:"1,keyasint"`
	Refused bool  `cbor:"2,keyasint,omitempty"`
}

// Kind implements [Message].
func (*Resume) Kind() Kind { return KindResume }

// Validate implements [Message].
func (m *Resume) Validate() error {
	if m.Offset < 0 {
		return invalidf("offset %d", m.Offset)
	}
	return nil
}

// Received says that all bytes before Offset are safely home; the sender may
// forget them.
type Received struct {
	Offset int64 `cbor:"1,keyasint"`
}

// Kind implements [Message].
func (*Received) Kind() Kind { return KindReceived }

// Validate implements [Message].
func (m *Received) Validate() error {
	if m.Offset < 0 {
		return invalidf("offset %d", m.Offset)
	}
	return nil
}

// Kinds of the messages on a [StreamExport].
const (
	KindExport   Kind = 0x76
	KindExported Kind = 0x77
)

// Limits of the inputs that lie at sites.
const (
	MaxSiteInputs = 16   // of a job
	MaxSiteLinks  = 1024 // sites in an Export, links in its answer
)

// Export asks a hub to serve a file or directory of its host. It is repeated to hear how far that is.
type Export struct {
	// Key stands for the job in all that concerns this input. It is a secret: the hub serves whoever knows it.
	Key   JobID      `cbor:"1,keyasint"`
	Src   string     `cbor:"2,keyasint"`           // absolute path on the host
	Dst   string     `cbor:"3,keyasint"`           // path in the set
	Sites []SiteRate `cbor:"4,keyasint,omitempty"` // whose pilots may form a swarm
	Rate  int64      `cbor:"5,keyasint,omitempty"` // bytes per second to all of them; 0: no limit
	End   bool       `cbor:"6,keyasint,omitempty"` // the job has ended: the hub forgets the input
}

// SiteRate is a site with its bandwidth in bytes per second; 0: no limit.
type SiteRate struct {
	Site    string `cbor:"1,keyasint"`
	Rate    int64  `cbor:"2,keyasint,omitempty"`
	Metered bool   `cbor:"3,keyasint,omitempty"` // it pays for what it sends
}

// Kind implements [Message].
func (*Export) Kind() Kind { return KindExport }

// Validate implements [Message].
func (m *Export) Validate() error {
	if !path.IsAbs(m.Src) || !ValidPath(m.Dst) || len(m.Sites) > MaxSiteLinks {
		return invalidf("export of %.64q as %.64q to %d sites", m.Src, m.Dst, len(m.Sites))
	}
	return firstError(checkText("path", m.Src, MaxPath), checkText("path", m.Dst, MaxPath))
}

// Exported answers an [Export]. Without Root and Error the hub still reads the files.
type Exported struct {
	Root    Digest     `cbor:"1,keyasint,omitzero"`
	Times   Digest     `cbor:"2,keyasint,omitzero"`
	Error   string     `cbor:"3,keyasint,omitempty"`
	Size    int64      `cbor:"4,keyasint,omitempty"` // of one copy
	Waiting int        `cbor:"5,keyasint,omitempty"` // pilots that lack pieces
	Missing int64      `cbor:"6,keyasint,omitempty"` // bytes that the last of them lacks
	Links   []SiteLink `cbor:"7,keyasint,omitempty"`
	Outside string     `cbor:"8,keyasint,omitempty"` // the symbolic links that lead out of the input, for people
}

// SiteLink is what a site has got from another. Traffic from the hub itself names no site.
type SiteLink struct {
	To   string  `cbor:"1,keyasint"`
	From Traffic `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*Exported) Kind() Kind { return KindExported }

// Validate implements [Message].
func (m *Exported) Validate() error {
	if min(m.Size, m.Missing) < 0 || m.Size > MaxBytes || m.Waiting < 0 || len(m.Links) > MaxSiteLinks {
		return invalidf("export of %d bytes over %d links", m.Size, len(m.Links))
	}
	if err := checkText("links", m.Outside, MaxReason); err != nil {
		return err
	}
	return checkText("error", m.Error, MaxReason)
}

// A SiteInput is an input of a job that a hub has exported.
type SiteInput struct {
	Hub   NodeID `cbor:"1,keyasint"`
	Key   JobID  `cbor:"2,keyasint"`
	Root  Digest `cbor:"3,keyasint"`
	Times Digest `cbor:"4,keyasint,omitzero"`
	Path  string `cbor:"5,keyasint"`           // in the set, and in a worker's directory
	Site  string `cbor:"6,keyasint,omitempty"` // of the hub; only there may links lead out of the input
}

func checkSiteInputs(list []SiteInput) error {
	for i, in := range list {
		if i == MaxSiteInputs || !ValidPath(in.Path) {
			return invalidf("input %d from a site, %.64q", i+1, in.Path)
		}
	}
	return nil
}
