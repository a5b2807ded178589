package record

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ImageFound reports the image in which the workers run.
type ImageFound struct {
	Name string         `json:"name"` // the value of --image, without a digest
	Kind wire.ImageKind `json:"kind"` // "container" or "machine"
	// for a registry, the digest to which the tag pointed; for an archive, the image ID; for another file, its
	// SHA-256; omitted for a file at a site
	Digest string `json:"digest,omitempty"`
	Bytes  int64  `json:"bytes,omitempty"` // size of the files that one host gets; omitted for a file at a site
}

// EventType implements [EventData].
func (ImageFound) EventType() string { return "image" }

// String returns a line for the user.
func (i ImageFound) String() string {
	if i.Digest == "" {
		return "image " + i.Name
	}
	return fmt.Sprintf("image %s: %s, %s", i.Name, bytesize.Format(i.Bytes), i.Digest)
}
