package binary

// These are exported for the tests. A test binary always finds its source code by its compile-time path,
// so Find never reaches sourceHere.
var (
	SourceHere   = sourceHere
	ErrNotStatic = errNotStatic
)
