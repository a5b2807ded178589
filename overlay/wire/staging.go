package wire

import (
	"bytes"
	"encoding/binary"
	"io"
	"path"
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
func (m *Want) Validate() error {
	if len(m.Digests) == 0 || len(m.Digests) > MaxWanted {
		return invalidf("number of requested digests is out of range: %d", len(m.Digests))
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
func (m *Output) Validate() error {
	if m.FD != 1 && m.FD != 2 {
		return invalidf("file descriptor %d is neither stdout nor stderr", m.FD)
	}
	if m.Acked < 0 {
		return invalidf("negative offset %d", m.Acked)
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
func (m *Resume) Validate() error {
	if m.Offset < 0 {
		return invalidf("negative offset %d", m.Offset)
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
func (m *Received) Validate() error {
	if m.Offset < 0 {
		return invalidf("negative offset %d", m.Offset)
	}
	return nil
}

// Kinds of the messages on a [StreamExport].
const (
	KindExport   Kind = 0x76
	KindExported Kind = 0x77
)

// Limits of the inputs that are stored at sites.
const (
	MaxSiteInputs = 16   // inputs of one job that are stored at sites
	MaxSiteLinks  = 1024 // sites in an [Export], and pairs of sites in the traffic report of its answer
)

// Export asks a hub to serve a file or directory of its host. The sender repeats it to poll for progress.
type Export struct {
	// Key is used in place of the job's ID in all requests for this input. It is a secret: the hub serves
	// any node that knows it.
	Key   JobID      `cbor:"1,keyasint"`
	Src   string     `cbor:"2,keyasint"`           // absolute path on the host
	Dst   string     `cbor:"3,keyasint"`           // path of the input in the exported file set
	Sites []SiteRate `cbor:"4,keyasint,omitempty"` // sites whose pilots may fetch the input from each other
	Rate  int64      `cbor:"5,keyasint,omitempty"` // total bytes per second to all sites; 0 means no limit
	End   bool       `cbor:"6,keyasint,omitempty"` // the job has ended: the hub forgets the input
}

// SiteRate is a site with its bandwidth limit in bytes per second. A Rate of 0 means no limit.
type SiteRate struct {
	Site    string `cbor:"1,keyasint"`
	Rate    int64  `cbor:"2,keyasint,omitempty"`
	Metered bool   `cbor:"3,keyasint,omitempty"` // the site pays for outgoing traffic
}

// Kind implements [Message].
func (*Export) Kind() Kind { return KindExport }

// Validate implements [Message].
func (m *Export) Validate() error {
	if !path.IsAbs(m.Src) || !ValidPath(m.Dst) || len(m.Sites) > MaxSiteLinks {
		return invalidf("export of %.64q as %.64q to %d sites has an invalid path or too many sites", m.Src, m.Dst, len(m.Sites))
	}
	return firstError(checkText("path", m.Src, MaxPath), checkText("path", m.Dst, MaxPath))
}

// Exported answers a request to a hub to serve files of its host (an [Export]). If neither the Root nor
// the Error field is set, the hub is still reading the files.
type Exported struct {
	Root    Digest     `cbor:"1,keyasint,omitzero"`
	Times   Digest     `cbor:"2,keyasint,omitzero"`
	Error   string     `cbor:"3,keyasint,omitempty"`
	Size    int64      `cbor:"4,keyasint,omitempty"` // bytes in one copy of the input
	Waiting int        `cbor:"5,keyasint,omitempty"` // number of pilots that do not have the whole input yet
	Missing int64      `cbor:"6,keyasint,omitempty"` // bytes of the input that the slowest pilot still lacks
	Links   []SiteLink `cbor:"7,keyasint,omitempty"`
	Outside string     `cbor:"8,keyasint,omitempty"` // human-readable list of the symbolic links that point outside the input
}

// SiteLink is the traffic that one site has received from another. Traffic from the hub itself has no
// source site.
type SiteLink struct {
	To   string  `cbor:"1,keyasint"`
	From Traffic `cbor:"2,keyasint"`
}

// Kind implements [Message].
func (*Exported) Kind() Kind { return KindExported }

// Validate implements [Message].
func (m *Exported) Validate() error {
	negative := min(m.Size, m.Missing) < 0 || m.Waiting < 0
	if negative || m.Size > MaxBytes || len(m.Links) > MaxSiteLinks {
		return invalidf("export status is out of range: %d bytes, %d links", m.Size, len(m.Links))
	}
	if err := checkText("links", m.Outside, MaxReason); err != nil {
		return err
	}
	return checkText("error", m.Error, MaxReason)
}

// A SiteInput is an input of a job that is stored on a hub's host, and that the hub serves to pilots.
type SiteInput struct {
	Hub   NodeID `cbor:"1,keyasint"`
	Key   JobID  `cbor:"2,keyasint"`
	Root  Digest `cbor:"3,keyasint"`
	Times Digest `cbor:"4,keyasint,omitzero"`
	Path  string `cbor:"5,keyasint"`           // path of the input in its file set and in a worker's directory
	Site  string `cbor:"6,keyasint,omitempty"` // the hub's site; only at that site may symbolic links point outside the input
}

func checkSiteInputs(list []SiteInput) error {
	for i, in := range list {
		if i == MaxSiteInputs || !ValidPath(in.Path) {
			return invalidf("site input %d (%.64q) has an invalid path or exceeds the number of site inputs", i+1, in.Path)
		}
	}
	return nil
}
