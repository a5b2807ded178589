package disk

import (
	"context"
	"io"
)

// Shield does nothing: Windows removes no temporary files by their age.
func Shield(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Freshen does nothing, for the same reason as [Shield].
func Freshen(context.Context, string) {}
