package binary

import (
	"fmt"
	"io"
)

// ErrNotStatic is exported for the tests.
var ErrNotStatic = errNotStatic

// CompileLog returns the writer that receives the standard error of a build.
func CompileLog(sizes map[string]int64, started func(int64)) interface {
	io.Writer
	fmt.Stringer
} {
	return &compileLog{sizes: sizes, started: started}
}

var Unpack = unpack
