package wire

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"path"
	"time"
)

// Kinds of the messages on a [StreamExport] and on a [StreamSiteFile].
const (
	KindExport         Kind = 0x76
	KindExported       Kind = 0x77
	KindSiteFileWanted Kind = 0xc8
	KindSiteFile       Kind = 0xc9
)

// Limits of the inputs that are stored at sites.
const (
	MaxSiteInputs = 16   // inputs of one job that are stored at sites
	MaxSiteLinks  = 1024 // sites in an [Export], and pairs of sites in the traffic report of its answer
)

// A SiteInput is an input of a job that is stored at a site. A host that sees the same file reads it in place. Any other
// host gets a copy from the site's hub.
//
// If Src and Path are empty, the SiteInput only names the hub that has the tasks' own files at Site.
type SiteInput struct {
	Hub   NodeID `cbor:"1,keyasint"`
	Key   JobID  `cbor:"2,keyasint"`
	Path  string `cbor:"5,keyasint"`           // path of the input in a worker's directory
	Site  string `cbor:"6,keyasint,omitempty"` // the hub's site; only at that site may the symbolic links of a copy point outside it
	Src   string `cbor:"7,keyasint,omitempty"` // absolute path at the site
	Stamp Stamp  `cbor:"8,keyasint,omitzero"`  // of Src, when the job began
}

func checkSiteInputs(list []SiteInput) error {
	for i, in := range list {
		valid := (ValidPath(in.Path) && ValidSitePath(in.Src)) || (in.Path == "" && in.Src == "")
		if i == MaxSiteInputs || !valid {
			return invalidf("site input %d (%.64q) has an invalid path or exceeds the number of site inputs", i+1, in.Path)
		}
	}
	return nil
}

// ValidSitePath reports whether p is a clean absolute path, other than the root directory.
func ValidSitePath(p string) bool { return path.IsAbs(p) && ValidPath(p[1:]) }

// A Stamp is the metadata by which hosts recognize a file or directory.
type Stamp struct {
	// Digest covers the path, and the names, sizes and times of the file or of a directory's first entries. It is zero if
	// the stamp comes from the launcher's listing.
	Digest  Digest `cbor:"1,keyasint,omitzero"`
	Size    int64  `cbor:"2,keyasint,omitempty"` // 0 for a directory
	ModTime int64  `cbor:"3,keyasint,omitempty"` // Unix time in nanoseconds
	IsDir   bool   `cbor:"4,keyasint,omitempty"`
	// Owners covers the owners of the same files as Digest. It is zero if all belong to the user or to root.
	Owners Digest `cbor:"5,keyasint,omitzero"`
}

// IsFile reports whether s describes the regular file that was listed.
func (s Stamp) IsFile(listed Stamp) bool { return !s.IsDir && s.Matches(listed) }

// Matches reports whether s has the type, size and time that were listed. The listing of some sites has only whole seconds.
func (s Stamp) Matches(listed Stamp) bool {
	sameTime := s.ModTime == listed.ModTime || s.ModTime-s.ModTime%int64(time.Second) == listed.ModTime
	return s.IsDir == listed.IsDir && s.Size == listed.Size && sameTime
}

// A SiteScope says where the symbolic links in the path of a task's own file may lead.
type SiteScope struct {
	Dir      string `cbor:"1,keyasint,omitempty"` // the directory that the user typed
	Confined bool   `cbor:"2,keyasint,omitempty"` // the file must resolve below Dir
}

// A SiteFileProof shows a hub that the launcher has made a path the input of a task.
type SiteFileProof [16]byte

// ProveSiteFile returns the proof for a listed file, given the secret of an [Export].
func ProveSiteFile(secret Secret, path string, listed Stamp, scope SiteScope) SiteFileProof {
	mac := hmac.New(sha256.New, secret[:])
	fmt.Fprintf(mac, "%q %d %d %t %q %t", path, listed.Size, listed.ModTime, listed.IsDir, scope.Dir, scope.Confined)
	return SiteFileProof(mac.Sum(nil))
}

// Export allows pilots to get files of a hub's host. The sender repeats it to poll for progress.
type Export struct {
	// Key is used in place of the job's ID in all requests for this input. It is a secret: the hub serves
	// any node that knows it.
	Key JobID `cbor:"1,keyasint"`
	// Src is the absolute path of an input of all workers. If it is empty, the hub serves each path for which a pilot has a
	// proof that was made with Secret.
	Src    string     `cbor:"2,keyasint"`
	Sites  []SiteRate `cbor:"4,keyasint,omitempty"` // sites whose pilots may fetch the input from each other
	Rate   int64      `cbor:"5,keyasint,omitempty"` // total bytes per second to all sites; 0 means no limit
	End    bool       `cbor:"6,keyasint,omitempty"` // the job has ended: the hub forgets the input
	Secret Secret     `cbor:"7,keyasint,omitzero"`
	Whole  bool       `cbor:"8,keyasint,omitempty"` // the stamp of a directory covers all its entries, as for an image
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
func (e *Export) Validate() error {
	valid := ValidSitePath(e.Src) || (e.Src == "" && e.Secret != Secret{})
	if !valid || len(e.Sites) > MaxSiteLinks {
		return invalidf("export of %.64q to %d sites has an invalid path or too many sites", e.Src, len(e.Sites))
	}
	return nil
}

// Exported answers an [Export]. If neither Ready nor Error is set, the hub is still examining the input.
type Exported struct {
	Error   string     `cbor:"3,keyasint,omitempty"`
	Size    int64      `cbor:"4,keyasint,omitempty"` // bytes in one copy of the files that pilots have asked for
	Waiting int        `cbor:"5,keyasint,omitempty"` // number of pilots that do not have the whole input yet
	Missing int64      `cbor:"6,keyasint,omitempty"` // bytes of the input that the slowest pilot still lacks
	Links   []SiteLink `cbor:"7,keyasint,omitempty"`
	Stamp   Stamp      `cbor:"9,keyasint,omitzero"`
	Ready   bool       `cbor:"10,keyasint,omitempty"`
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
func (e *Exported) Validate() error {
	negative := min(e.Size, e.Missing) < 0 || e.Waiting < 0
	if negative || e.Size > MaxBytes || len(e.Links) > MaxSiteLinks {
		return invalidf("export status is out of range: %d bytes, %d links", e.Size, len(e.Links))
	}
	return checkText("error", e.Error, MaxReason)
}

// SiteFileWanted asks a hub about a file of an [Export]. The sender repeats it until the answer is ready.
type SiteFileWanted struct {
	Key JobID `cbor:"1,keyasint"` // of the export
	// Copy asks the hub to read the file and to serve it as a file set. Otherwise the hub only returns its stamp.
	Copy bool `cbor:"2,keyasint,omitempty"`

	// The following fields are set only for a task's own file.
	Src    string        `cbor:"3,keyasint,omitempty"`
	Proof  SiteFileProof `cbor:"4,keyasint,omitzero"`
	Listed Stamp         `cbor:"5,keyasint,omitzero"`
	Nonce  uint64        `cbor:"6,keyasint,omitempty"` // distinguishes the copies for several tasks
	Scope  SiteScope     `cbor:"7,keyasint,omitzero"`
}

// Kind implements [Message].
func (*SiteFileWanted) Kind() Kind { return KindSiteFileWanted }

// Validate implements [Message].
func (w *SiteFileWanted) Validate() error {
	if w.Src != "" && !ValidSitePath(w.Src) {
		return invalidf("invalid path %.64q", w.Src)
	}
	return nil
}

// SiteFile answers a [SiteFileWanted]. If all fields are zero, the hub is still reading the files.
type SiteFile struct {
	Error   string `cbor:"1,keyasint,omitempty"`
	Changed bool   `cbor:"2,keyasint,omitempty"` // a task's own file is gone, or differs from the listing
	Stamp   Stamp  `cbor:"3,keyasint,omitzero"`  // the current stamp, unless a copy was wanted
	Escapes bool   `cbor:"8,keyasint,omitempty"` // a task's own file violates its [SiteScope]

	// The following fields describe the copy: a file set with one entry at its top, which has the name of the file.
	Key     JobID  `cbor:"4,keyasint,omitzero"` // is used in place of the job's ID
	Root    Digest `cbor:"5,keyasint,omitzero"`
	Times   Digest `cbor:"6,keyasint,omitzero"`
	Outside string `cbor:"7,keyasint,omitempty"` // human-readable list of the symbolic links that point outside the copy
}

// Kind implements [Message].
func (*SiteFile) Kind() Kind { return KindSiteFile }

// Validate implements [Message].
func (f *SiteFile) Validate() error {
	return firstError(checkText("links", f.Outside, MaxReason), checkText("error", f.Error, MaxReason))
}
