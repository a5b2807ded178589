package load

import (
	"flag"
	"runtime"
	"strconv"
)

// Oversubscribe lets three parallel tests run on each core, unless the -parallel flag is set. It is for
// packages whose tests mostly wait for other processes. Call it in TestMain, before m.Run.
func Oversubscribe() {
	// The command line is parsed later and overrides this value.
	if err := flag.Set("test.parallel", strconv.Itoa(3*runtime.GOMAXPROCS(0))); err != nil {
		panic("load.Oversubscribe called outside of TestMain")
	}
}
