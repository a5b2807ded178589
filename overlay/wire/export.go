package wire

import "path"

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
	return checkText("error", m.Error, MaxReason)
}

// A SiteInput is an input of a job that a hub has exported.
type SiteInput struct {
	Hub   NodeID `cbor:"1,keyasint"`
	Key   JobID  `cbor:"2,keyasint"`
	Root  Digest `cbor:"3,keyasint"`
	Times Digest `cbor:"4,keyasint,omitzero"`
	Path  string `cbor:"5,keyasint"` // in the set, and in a worker's directory
}

func checkSiteInputs(list []SiteInput) error {
	for i, in := range list {
		if i == MaxSiteInputs || !ValidPath(in.Path) {
			return invalidf("input %d from a site, %.64q", i+1, in.Path)
		}
	}
	return nil
}
