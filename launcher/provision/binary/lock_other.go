//go:build !unix

package binary

import "context"

// lock does nothing: two builds at once cost time, the cache is written in one
// step anyway.
func lock(context.Context, string) (unlock func(), err error) { return func() {}, nil }
