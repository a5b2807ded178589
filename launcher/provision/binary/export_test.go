package binary

import (
	"fmt"
	"io"
)

// These are exported for the tests. A test binary always finds its source code by its compile-time path,
// so Find never reaches sourceHere.
var (
	SourceHere   = sourceHere
	ErrNotStatic = errNotStatic
)

// CompileLog returns the writer that receives the standard error of a build.
func CompileLog(sizes map[string]int64, started func(int64)) interface {
	io.Writer
	fmt.Stringer
} {
	return &compileLog{sizes: sizes, started: started}
}
