package unpack

import (
	"archive/zip"
	"cmp"
	"io"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Zip is an open zip file.
type Zip struct {
	*zip.Reader
	io.Closer
}

// OpenZip opens a zip file whose content fits in a [Budget]. It compares only the sizes that the file declares,
// because package zip fails when a member exceeds its own.
func OpenZip(path string) (_ *Zip, err error) {
	f, err := disk.OpenRegular(path)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			f.Close()
		}
	}()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	z, err := zip.NewReader(f, info.Size())
	if err != nil {
		return nil, err
	}

	budget := NewBudget("", info.Size(), 0)
	for _, member := range z.File {
		err = budget.AddBytes(int64(member.UncompressedSize64))
		for range strings.SplitSeq(member.Name, "/") { // each parent may be a new directory
			err = cmp.Or(err, budget.AddEntry())
		}
		if err != nil {
			return nil, err
		}
	}
	return &Zip{z, f}, nil
}
