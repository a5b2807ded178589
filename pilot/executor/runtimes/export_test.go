package runtimes

import "io"

// InspectContent is like InspectAs, but reads from r instead of a file.
func InspectContent(r io.ReaderAt, size int64, kind Kind) (App, error) {
	return inspect(r, size, kind, "app")
}
