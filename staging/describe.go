package staging

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Description receives the parts of a set of results from [Describe].
type Description struct {
	List func(d wire.Digest, data []byte) error // gets each manifest, and each list of modification times
	File func(f *wire.File)                     // gets each entry
}

// Describe reads the manifests of a set of results from src, and passes them and their entries to out. Together with the
// files, they suffice to serve the set again. It does not read the content of any file.
func Describe(ctx context.Context, src Source, set Name, out Description) error {
	get := func(ctx context.Context, digests ...wire.Digest) ([][]byte, error) {
		blobs := make([][]byte, len(digests))
		for i, d := range digests {
			data, err := src.Blob(ctx, d, nil)
			if err != nil {
				return nil, err
			}
			if err := out.List(d, data); err != nil {
				return nil, err
			}
			blobs[i] = data
		}
		return blobs, nil
	}

	l, err := openListing(ctx, set, get)
	if err != nil {
		return err
	}
	for {
		next, err := l.next(ctx)
		if next == nil {
			return err
		}
		for i := range next.files {
			out.File(&next.files[i])
		}
	}
}
