package disk

import (
	"context"
	"io"
)

// Shield does nothing, because Windows does not remove temporary files by age.
func Shield(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Freshen does nothing, because Windows does not remove temporary files by age.
func Freshen(context.Context, string) {}
