package stamp

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An ownerList computes [wire.Stamp].Owners. It omits the entries that have the owner of the first file, so that the digest
// stays the same while that user adds files to a directory.
type ownerList struct {
	text       []byte
	first      int  // the owner of the first file
	hasForeign bool // some file belongs neither to the user nor to root
}

func (l *ownerList) add(name string, info fs.FileInfo) {
	uid, _, _ := disk.OwnersOf(info)
	if l.text == nil {
		l.first = uid
	} else if uid == l.first {
		return
	}
	l.text = fmt.Appendf(l.text, "%q %d\n", name, uid)
	l.hasForeign = l.hasForeign || (uid != 0 && uid != os.Getuid())
}

func (l *ownerList) digest() wire.Digest {
	if !l.hasForeign {
		return wire.Digest{}
	}
	return sha256.Sum256(l.text)
}
